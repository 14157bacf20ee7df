package releases

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestNewProgramsAtOldMasters installs this version on one machine after another, in a cluster of
// 0.5. A package would replace the workers first.
func TestNewProgramsAtOldMasters(t *testing.T) {
	r := newRig(t, cluster.Release05, cluster.Release05, cluster.LastRelease)
	for i, point := range r.Mounts {
		name := fmt.Sprint("mount-", i+1)
		worker, program := r.Worker(t, name), r.openFile(i, name)
		r.wantRefusal("", "mount", "--replace", point)
		program.Expect("echo "+name+" >&3; exec 3>&-; sync "+point+"/"+name+"/file", "")
		if r.Worker(t, name) != worker {
			t.Errorf("the worker of %s has ended", name)
		}
		r.awaitLine(name)
	}
	r.wantRefusal("", "mount", "-f", t.TempDir())
	r.wantRefusal("", "set", "replicas=1")

	r.install("", "master-3")
	if err := <-r.upAside(); err == nil {
		t.Fatal("a new master starts beside the old ones")
	}
	r.awaitRefusal("master-3")
	r.install(cluster.Release05, "master-3")
	r.Up(t)

	r.install("", "chunkserver-3")
	up := r.upAside()
	r.awaitRefusal("chunkserver-3")
	r.install(cluster.Release05, "chunkserver-3")
	<-up
	r.Up(t)

	cluster.Wait(t, "the old cluster to be healthy", func() error { return r.command(cluster.Release05, "status").Run() })
	harness.Output(t, r.command(cluster.Release05, "verify", r.Mounts[0]))
	r.ReadAll()
}

// TestOldProgramsAtNewMasters stops a cluster of 0.5, and starts it with this version. The upgrade
// has missed a master, a chunkserver and a laptop with pending changes.
func TestOldProgramsAtNewMasters(t *testing.T) {
	r := newRig(t, cluster.Release05, cluster.Release05, cluster.Release05)
	r.ExpectLoss(t, "mount-1") // the new leader may end the session that it refuses
	r.install("", "mount-2")
	laptop := r.openFile(0, "laptop")
	laptop.Expect("echo pending >&3", "") // it stays for 5 s; without the masters, the write could wait
	r.install("", servers...)
	r.install(cluster.Release05, "master-3", "chunkserver-3")
	switchOnMaster, switchOnChunkserver := r.switchOff("master-3"), r.switchOff("chunkserver-3")
	r.Up(t)

	r.wantRefusal(cluster.Release05, "mount", "-f", t.TempDir())
	r.awaitRefusal("mount-1")
	r.upgradeMount(0)
	laptop.End()
	r.awaitLine("pending")

	switchOnMaster()
	<-r.upAside() // the master may serve until it gets the log
	cluster.Wait(t, "the old master to stop", func() error {
		if r.Running("master-3") {
			return errors.New("it runs")
		}
		return nil
	})
	log, err := os.ReadFile(filepath.Join(r.Dir, "log", "master-3.log"))
	if err != nil || !strings.Contains(string(log), "a newer lcfs may know it") {
		t.Errorf("the old master does not say why it stops: %v\n%s", err, log)
	}
	r.install("", "master-3")
	r.Up(t)

	switchOnChunkserver()
	up := r.upAside()
	r.AwaitStatus("the refusal of the chunkserver", func(s *status.Cluster) bool {
		return findRefusal(fmt.Sprint(s.Reasons)) == nil
	})
	r.install("", "chunkserver-3")
	<-up
	r.Up(t)
	r.AwaitStatus("health", func(s *status.Cluster) bool { return s.Health == status.Healthy })
	r.Sound()
	r.ReadAll()
}

// TestStoppedClusterOfRelease04 starts such a cluster with this version. A laptop with 0.5 has left
// unsent changes. One with 0.4 cannot store any, and stays mounted.
func TestStoppedClusterOfRelease04(t *testing.T) {
	r := newRig(t, cluster.Release04, cluster.Release04, cluster.Release05)
	r.ExpectLoss(t, "mount-1", "mount-2")
	stays, leaves := r.openFile(0, "stays"), r.openFile(1, "leaves")
	stays.Expect("echo pending >&3", "")
	leaves.Expect("echo unsent >&3", "")
	r.install("", servers...)
	leaves.End()
	_ = r.command(cluster.Release05, "umount", "--force", r.Mounts[1]).Run() // fails, as changes are unsent
	r.install("", "mount-2")
	if found, _ := filepath.Glob(filepath.Join(r.KeyDir(), "unsent", "*")); len(found) == 0 {
		t.Fatal("the laptop has left no unsent changes")
	}
	r.Up(t)

	r.awaitLine("unsent")
	r.upgradeMount(0)
	stays.End()
	r.awaitLine("pending")
	r.AwaitStatus("health", func(s *status.Cluster) bool { return s.Health == status.Healthy })
	r.Sound()
	r.ReadAll()
}
