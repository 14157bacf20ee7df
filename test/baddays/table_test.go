package baddays

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// A cell is one bad day.
type cell struct {
	name string
	// choose returns the servers or drives that are in trouble.
	choose func(*rig) []string
	harm   func(r *rig, part string)
	// The status has to have a reason with these words, in which PART stands for the first part.
	what, remedy string
	// mend follows the remedy, for each part. The processes that do not run are started afterwards.
	mend func(r *rig, part string)
}

func chooseLeader(r *rig) []string { return []string{r.Leader()} }

func chooseFollower(r *rig) []string {
	leader := r.Leader()
	return slices.DeleteFunc(r.listZone(""), func(name string) bool { return name == leader })[:1]
}

func choose(parts ...string) func(*rig) []string { return func(*rig) []string { return parts } }

func chooseZone(r *rig) []string { return r.listZone(farZone) }

func kill(r *rig, server string)   { r.Kill(r, server) }
func stop(r *rig, server string)   { r.Signal(r, server, syscall.SIGSTOP) }
func resume(r *rig, server string) { r.Signal(r, server, syscall.SIGCONT) }
func leaveAlone(*rig, string)      {}

// onDrive turns an action on a drive into one on a part.
func onDrive(act func(*drive)) func(*rig, string) {
	return func(r *rig, name string) { act(r.drives[name]) }
}

// onAllDrives is onDrive for all drives of a server.
func onAllDrives(act func(*drive)) func(*rig, string) {
	return func(r *rig, server string) {
		for name, d := range r.drives {
			if strings.TrimSuffix(name, ".disk") == server {
				act(d)
			}
		}
	}
}

// whileStopped is onDrive while the drive's server does not run.
func whileStopped(act func(*drive)) func(*rig, string) {
	return func(r *rig, name string) {
		if server := strings.TrimSuffix(name, ".disk"); r.Running(server) {
			r.End(server)
		}
		act(r.drives[name])
	}
}

// repairFilesystem follows "A disk fails" in docs/12-repair.md.
func repairFilesystem(d *drive) {
	d.repair()
	if err := os.RemoveAll(filepath.Join(d.dir, "failed")); err != nil {
		d.t.Fatal(err)
	}
}

// thawAndRestart ends a master that has given up its disk, which may still be on its way out.
func thawAndRestart(r *rig, master string) {
	r.drives[master].thaw()
	if r.Running(master) {
		r.End(master)
	}
}

// takeOut runs the command by which the status advises to take a server out.
func takeOut(r *rig, server string) {
	if r.Running(server) {
		r.End(server)
	}
	command := r.awaitCommandToTakeOut(server)
	r.MustRun(r, append(command, "--data-dir", r.pathOf(r.Leader()))...)
	r.replaceServer(server)
}

func listMasterCells(part string, choose func(*rig) []string) []cell {
	const dead, stalled, out = "PART is dead", "PART stores no changes", "take it out for good"
	return []cell{
		{part + " dies and comes back", choose, kill, dead, "start it", leaveAlone},
		{part + " comes back at another address", choose, kill, dead, "start it", (*rig).moveServer},
		{part + " dies and is replaced", choose, kill, dead, out, takeOut},
		{part + " hangs", choose, stop, stalled, "restart it", resume},
		{part + "'s disk dies and comes back", choose, onDrive((*drive).fail), dead, "start it", whileStopped((*drive).repair)},
		{part + "'s disk dies and is replaced", choose, onDrive((*drive).fail), dead, out, takeOut},
		{part + "'s disk hangs", choose, onDrive((*drive).freeze), stalled, "whether its disk hangs", thawAndRestart},
		{part + "'s disk fills", choose, onDrive((*drive).fill), "the disk of PART is nearly full", "make room",
			onDrive((*drive).makeRoom)},
	}
}

func listChunkserverCells(part string, choose func(*rig) []string, full string) []cell {
	const dead = "PART is dead"
	return []cell{
		{part + " dies and comes back", choose, kill, dead, "start it", leaveAlone},
		{part + " comes back at another address", choose, kill, dead, "start it", (*rig).moveServer},
		{part + " dies and is replaced", choose, kill, dead, "take it out for good", takeOut},
		{part + " hangs", choose, stop, dead, "start it", resume},
		{part + " fills", choose, onAllDrives((*drive).fill), full, "delete files", onAllDrives((*drive).makeRoom)},
	}
}

func listDiskCells() []cell {
	const disk, remedy = secondDisk + " of " + victim, "replace or repair the disk"
	part := choose(secondDisk)
	return []cell{
		{"a data disk dies and comes back", part, onDrive((*drive).fail), disk + " has failed", remedy,
			whileStopped(repairFilesystem)},
		{"a data disk dies and is replaced", part, onDrive((*drive).fail), disk + " has failed", remedy,
			whileStopped((*drive).replace)},
		{"a data disk hangs", part, onDrive((*drive).freeze), disk + " gets nothing new", "see the log",
			onDrive((*drive).thaw)},
		{"a data disk fills", part, onDrive((*drive).fill), disk + " is full", "remove other programs' files",
			onDrive((*drive).makeRoom)},
	}
}

func listOffsiteCells() []cell {
	part, failed := choose(destination), "/copies has failed"
	withRun := func(mustWork bool, act func(*rig, *drive)) func(*rig, string) {
		return func(r *rig, name string) {
			act(r, r.drives[name])
			if out, err := r.Command("offsite", "run").CombinedOutput(); (err == nil) != mustWork {
				r.Fatalf("the run ends with %v: %s", err, out)
			}
		}
	}
	replace := func(r *rig, d *drive) {
		d.format()
		d.mount()
		r.MustRun(r, "offsite", "add", r.destinationPath())
		r.MustRun(r, "offsite", "run", "--accept-losses", "copies")
	}
	return []cell{
		{"a destination dies and comes back", part, withRun(false, unplugDestination), failed, "mount its disk",
			withRun(true, func(_ *rig, d *drive) { d.mount() })},
		{"a destination dies and is replaced", part, withRun(false, unplugDestination), failed, "mount its disk",
			withRun(true, replace)},
		{"a destination hangs", part, freezeDestination, failed, silenceRemedy, withRun(true, thawDestination)},
		{"a destination fills", part, withRun(false, func(_ *rig, d *drive) { d.fill() }), failed, "",
			withRun(true, func(_ *rig, d *drive) { d.makeRoom() })},
	}
}

func (r *rig) destinationPath() string { return filepath.Join(r.pathOf(destination), "copies") }

// unplugDestination also changes a setting meanwhile, which must not adopt the bare mount point.
func unplugDestination(r *rig, d *drive) {
	d.unmount()
	out, err := r.Command("offsite", "add", r.destinationPath(), "--limit", "50M", "--yes").CombinedOutput()
	if found, _ := os.ReadDir(d.dir); err == nil || len(found) > 0 || !strings.Contains(string(out), "is not mounted") {
		r.Fatalf("'offsite add' leaves %v on the bare mount point, and ends with %v: %s", found, err, out)
	}
}

func TestBadDays(t *testing.T) {
	t.Parallel()
	for _, c := range slices.Concat(
		listMasterCells("the leader", chooseLeader), listMasterCells("a follower", chooseFollower),
		listChunkserverCells("a chunkserver", choose(victim), "PART is full"),
		listChunkserverCells("a zone", chooseZone, "zone "+farZone+" is full"), listDiskCells(), listOffsiteCells(),
		listEmptyCells()) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t)
		})
	}
}

// TestQuietDays upgrades the machines in turn, and then reboots each. A step that takes longer than
// the watcher's delay would rightly send a message, so the test looks at the reasons, too.
func TestQuietDays(t *testing.T) {
	t.Parallel()
	r := newRig(t, cluster.Release(t, cluster.LastRelease))
	receiver := r.startWatcher("10m")
	r.startPrograms()
	for _, end := range []func(string){r.End, func(name string) { r.Kill(t, name) }} {
		for _, machine := range r.listMachines() {
			for _, name := range machine {
				end(name)
				r.Must(r.SetProgram(name, ""))
			}
			r.awaitWork()
			r.start()
			r.awaitCalm()
		}
	}
	r.stopPrograms()
	r.compareFiles()
	if got := receiver.Peek(); len(got) > 0 {
		t.Errorf("got %q", got)
	}
}
