package heal

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// says waits until `lcfs status` has a health, an exit status and a line with each of some words.
func (w *CheckedCluster) says(health string, status int, words ...string) {
	w.Helper()
	cluster.Wait(w, "the status to be "+health, func() error {
		out, err := w.Command("status").Output()
		var exit *exec.ExitError
		if got := 0; errors.As(err, &exit) || err == nil {
			if exit != nil {
				got = exit.ExitCode()
			}
			if got != status {
				err = fmt.Errorf("exit status %d, want %d", got, status)
			} else {
				err = nil
			}
		}
		if !strings.HasPrefix(string(out), health+":") {
			err = errors.Join(err, errors.New("another health"))
		}
		for _, word := range words {
			if !strings.Contains(string(out), word) {
				err = errors.Join(err, fmt.Errorf("no %q", word))
			}
		}
		if err != nil {
			err = fmt.Errorf("%w in\n%s", err, out)
		}
		return err
	})
}

// TestStatus: a cluster that has lost a server or a disk is degraded, also once all chunks have
// their replicas again, until the server was taken out and the disk is back.
func TestStatus(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 4, Replicas: 2})
	for i := range 4 {
		w.Must(w.Write(fmt.Sprint(i), 1<<20, 0, nil))
	}
	w.says("HEALTHY", 0, "master-1 is the only master")

	w.Kill(t, "chunkserver-1")
	w.says("DEGRADED", 3, "chunkserver-1 is dead", "'lcfs drain chunkserver-1'")
	w.Whole()
	w.says("DEGRADED", 3, "chunkserver-1 is dead")
	w.MustRun(t, "drain", "chunkserver-1")
	w.Must(os.Remove(filepath.Join(w.Dir, "run", "chunkserver-1.joined")))
	w.says("HEALTHY", 0)

	disk := filepath.Join(w.Dir, "data", "chunkserver-2")
	w.Must(os.Rename(disk, disk+".away"))
	w.Must(os.WriteFile(disk, nil, 0o600))
	w.says("DEGRADED", 3, "disk "+disk+" of chunkserver-2 has failed", "replace or repair the disk")
	w.Whole()
	w.says("DEGRADED", 3, "disk "+disk+" of chunkserver-2 has failed")
	w.Kill(t, "chunkserver-2")
	w.Must(errors.Join(os.Remove(disk), os.Rename(disk+".away", disk)))
	w.Up(t)
	w.says("HEALTHY", 0)
	w.Sound()
	w.ReadAll()
}

// TestAdviceForDeadMachine runs the commands that the status advises, after one of three machines
// has died. Two masters are healthy only once the administrator has accepted them.
func TestAdviceForDeadMachine(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 3, Mounts: 1})
	w := &CheckedCluster{T: t, Cluster: c, Sums: map[string]string{}}
	follow := func() {
		t.Helper()
		s, err := w.Status()
		w.Must(err)
		for _, r := range s.Reasons {
			if r.Health == "HEALTHY" && strings.Contains(r.What, "no backup") { // a reminder, which needs a DEST
				continue
			}
			for _, advice := range regexp.MustCompile(`'lcfs ([^']*)'`).FindAllStringSubmatch(r.Remedy, -1) {
				if out, err := w.Command(strings.Fields(advice[1])...).CombinedOutput(); err != nil {
					t.Fatalf("%s: %s fails: %v\n%s", r.What, advice[0], err, out)
				}
			}
		}
	}
	w.Must(w.Write("file", 1000, 0, nil))
	w.says("HEALTHY", 0)
	w.MustRun(t, "set", "min-replicas=3")
	w.Kill(t, "master-3")
	w.Kill(t, "chunkserver-3")
	w.says("AT RISK", 3, "master-3 is dead", "chunkserver-3 is dead", "'lcfs server remove chunkserver-3'")
	follow()
	w.says("AT RISK", 3, "there are two masters", "3 replicas of each chunk are wanted")
	follow()
	w.says("HEALTHY", 0, "there are two masters")
	w.Must(w.Read(0, "file"))
}
