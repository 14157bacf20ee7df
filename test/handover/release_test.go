package handover

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/heal"
)

// TestOldRelease upgrades a cluster of the last release. The new worker takes over from the old
// holder, with a load's open files and locks, and with changes that the master has never got.
func TestOldRelease(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	old := cluster.Release(t, cluster.LastRelease)
	r := newRig(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1,
		Programs: map[string]string{"master-1": old, "chunkserver-1": old, "mount-1": old}}))
	m, c := r.mount(0), &heal.CheckedCluster{T: t, Cluster: r.Cluster}
	awaitRestarts := func(n int) {
		t.Helper()
		c.AwaitStatus(fmt.Sprint(n, " processes to restart"),
			func(s *status.Cluster) bool { return s.Upgrade.CountProcesses() == n })
	}
	must(t, os.Mkdir(m.point+"/dir", 0o755))
	p := m.point + "/dir/"
	must(t, errors.Join(os.WriteFile(p+"file", []byte("old"), 0o644), syncPaths(p+"file")))
	l := r.startLoad(m.point, "work", noPrograms+",stream", "-idle=200ms")
	awaitRestarts(3)
	c.AwaitStatus("the lease on the volume", func(s *status.Cluster) bool {
		return len(s.Mounts) == 1 && s.Mounts[0].VolumeLease
	})

	master, up := r.Worker(t, "master-1"), r.UpLater(t)
	cluster.Stop(t, master)
	// The calls need the master after all if a slow machine lets the lease end first.
	rescued := make(chan error, 1)
	rescue := time.AfterFunc(15*time.Second, func() {
		cluster.KillProcess(master)(t)
		rescued <- up()
	})
	defer rescue.Stop()
	must(t, withFile(p+"new", unix.O_WRONLY|unix.O_CREAT, func(fd int) error {
		must(t, errors.Join(writeNew(fd), os.Rename(p+"file", p+"other"), unix.Fsetxattr(fd, "user.old", nil, 0)))
		m.replace()
		if !rescue.Stop() {
			must(t, <-rescued)
		}
		r.Kill(t, "master-1") // the old worker's last messages are lost
		return errors.Join(up(), writeNew(fd))
	}))
	awaitRestarts(2)
	awaitWork(t, l)
	l.finish()
	r.lcfs("sync", m.point)

	for _, name := range []string{"chunkserver-1", "master-1"} {
		must(t, r.SetProgram(name, ""))
		c.End(name)
	}
	r.Up(t)
	fresh := r.freshMount()
	awaitRestarts(0)
	l.check(fresh)
	for name, want := range map[string]string{"file": "", "other": "old", "new": "newnew user.old"} {
		expectFile(t, fresh+"/dir/"+name, want)
	}
}
