package baddays

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lcfs/test/harness"
)

// The scripts go on until the file $1 exists. A stall is shorter than the time after which a leader
// gives up the lead.
const (
	stallScript = `until [ -e "$1" ]; do fsfreeze --freeze "$0"; sleep 4; fsfreeze --unfreeze "$0"; sleep 0.1; done`
	writeScript = `until [ -e "$1" ]; do date >>"$0"; sync "$0"; done`
)

// startLoop runs a script for a path. end waits for the end of the script's round.
func (r *rig) startLoop(script, path string) (end func()) {
	stop := filepath.Join(r.TempDir(), "stop")
	loop := exec.Command("sh", "-ec", script, path, stop)
	r.Must(loop.Start())
	r.Cleanup(func() { _ = loop.Process.Kill() }) // it has mostly ended
	return func() { r.Must(errors.Join(os.WriteFile(stop, nil, 0o600), loop.Wait())) }
}

// startStalls makes a drive stall again and again, without an error.
func (r *rig) startStalls(name string) (end func()) {
	dir := r.drives[name].dir
	harness.RunAtEnd(r.drives[name].t, `fsfreeze --unfreeze "$0" 2>/dev/null || true`, dir)
	return r.startLoop(stallScript, dir)
}

func newSlowDiskCell() cell {
	var endStalls, endWrites func()
	project := func(r *rig) string { return filepath.Join(r.Mounts[1], "everywhere") }
	harm := func(r *rig, server string) { // the other programs may write to other servers for minutes
		r.MustRun(r, "project", "create", project(r), "--replicas", "4")
		endWrites, endStalls = r.startLoop(writeScript, filepath.Join(project(r), "log")), r.startStalls(server)
	}
	replace := func(r *rig, server string) {
		endStalls()
		endWrites()
		r.Must(os.RemoveAll(project(r)))
		takeOut(r, server) // it has no other disk
	}
	return cell{"a data disk is slow and is replaced", choose("chunkserver-4"), harm,
		"of PART stalls again and again", "replace it", replace}
}

func newSlowMasterCell(part string, choose func(*rig) []string) cell {
	var endStalls func()
	harm := func(r *rig, master string) { endStalls = r.startStalls(master) }
	restart := func(r *rig, master string) {
		endStalls()
		r.End(master)
	}
	return cell{part + "'s disk is slow", choose, harm, "the disk of PART stalls again and again", "replace it", restart}
}

func TestSlowDays(t *testing.T) {
	t.Parallel()
	for _, c := range []cell{newSlowDiskCell(), newSlowMasterCell("the leader", chooseLeader),
		newSlowMasterCell("a follower", chooseFollower)} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t)
		})
	}
}
