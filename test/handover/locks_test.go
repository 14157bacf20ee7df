package handover

import (
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestOldLocks upgrades a mount of 0.5 that holds one lock, and has lost three. A program must stop
// only if another owner holds its lock, or if another mount has changed the locked file.
func TestOldLocks(t *testing.T) { testOldLocks(t, "mount-1") }

// TestOldLocksAtOldLeader upgrades the mount before the master.
func TestOldLocksAtOldLeader(t *testing.T) {
	testOldLocks(t, "mount-1", "mount-2", "master-1", "chunkserver-1")
}

func testOldLocks(t *testing.T, oldProcesses ...string) {
	if rerunInChild(t) {
		return
	}
	programs := map[string]string{}
	for _, name := range oldProcesses {
		programs[name] = cluster.Release(t, cluster.Release05)
	}
	r := newRig(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2,
		Programs: programs}))
	m, desktop := r.mount(0), cluster.StartShell(t, r.Mounts[1])
	desktop.Expect("touch held unwanted taken changed; echo theirs >data", "")
	holdLock := func(name string) *cluster.Program {
		p := cluster.StartShell(t, m.point)
		p.Expect("exec 9<>"+name+"; flock 9", "")
		return p
	}
	unwanted, taken, changed := holdLock("unwanted"), holdLock("taken"), holdLock("changed")

	r.Signal(t, "mount-1", syscall.SIGSTOP)
	desktop.Expect("exec 9<taken; flock 9", "") // waits until the session has ended
	desktop.Expect("flock changed sh -c 'echo theirs >changed; sync changed'", "")
	r.Signal(t, "mount-1", syscall.SIGCONT)
	goingOn := map[string]*cluster.Program{"held": holdLock("held"), "unwanted": unwanted}
	taken.Expect("cat data", "theirs") // 0.5 stops no program

	for _, takeOver := range []func(){m.replace, m.kill} {
		takeOver()
		for name, p := range goingOn {
			p.Expect("echo mine >&9; echo text >beside; sync beside "+name+"; cat beside", "text")
			desktop.Expect("flock -n "+name+" true || echo locked", "locked")
		}
		taken.ExpectEIO("echo late >data")
		changed.ExpectEIO("echo late >data")
		desktop.Expect("flock -w 100 changed cat changed data", "theirs\ntheirs")
	}
	for name, p := range goingOn {
		p.End()
		desktop.Expect("flock -w 100 "+name+" cat "+name, "mine\nmine")
	}
	changed.End()
	holdLock("changed").Expect("echo next >data; cat data", "next")
}
