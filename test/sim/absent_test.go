package sim

import (
	"fmt"
	"testing"
	"time"

	"lcfs/test/harness"
)

// TestAbsent has a mount vanish, as a laptop does that sleeps, and then another master lead: nobody
// waits for it. When it is back it sees what has changed, and what was pending comes
// through, as nobody wanted that.
func TestAbsent(t *testing.T) {
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				checkAbsentMount(t, newCluster(t, disk, 1, masters, 1, 1))
			})
		})
	}
}

func checkAbsentMount(t *testing.T, c *cluster) {
	s := newSimulation(c, 1, 2)
	time.Sleep(time.Minute) // until all masters vote
	here, away := s.workers[0].mount, s.workers[1].mount
	must(t, here.Mkdir("shared"))
	must(t, here.Mkdir("own"))
	f, err := away.Open("own/file", true)
	must(t, err)
	for range 3 { // so that it gets leases
		_, err = away.Look("shared")
		must(t, err)
		_, err = away.Look("own")
		must(t, err)
	}
	_, err = f.WriteAt([]byte("pending"), 0)
	must(t, err)
	s.cutOff(away.ip)
	// A mount gives a silent leader up after 5 to 7 s, depending on the phase of its keep-alives,
	// and then finds the next one. A leader that waited for the absent mount would take 10 s.
	const limit = 8 * time.Second
	time.Sleep(20500 * time.Millisecond) // until just after a keep-alive
	for i := range 2 {                   // one leader after another
		leader := c.masters[i%len(c.masters)]
		leader.kill(false, 0)
		if len(c.masters) == 1 {
			leader.start()
			leader.awaitServing()
		}
		began := time.Now()
		must(t, here.Mkdir(fmt.Sprint("shared/", i)))
		if waited := time.Since(began); waited > limit {
			t.Errorf("after change %d of the leader a mount waits for %v", i+1, waited)
		}
		if len(c.masters) > 1 {
			leader.start()
			leader.awaitServing()
		}
	}
	s.net.EndCuts()
	there, err := away.Look("shared")
	must(t, err)
	if len(there) != 3 {
		t.Errorf("the mount that was away sees %v", there)
	}
	must(t, f.Sync())
	must(t, f.Close())
	if text, err := here.Read("own/file"); err != nil || string(text) != "pending" {
		t.Errorf("what it had written: %q, %v", text, err)
	}
	for _, w := range s.workers {
		must(t, w.mount.volume.Close(bg))
	}
	s.stop()
}

// TestSuccessor has a mount die and another one come to the same place, which soon goes, or finds
// another master leading: nothing that the first one had stays for longer than minutes.
func TestSuccessor(t *testing.T) {
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("another leader ", leads), func(t *testing.T) {
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				c := newCluster(t, disk, 1, 1, 1, 1)
				s := newSimulation(c, 1, 0)
				other, err := c.mountAt("10.0.3.2")
				must(t, err)
				first, err := c.mountAt("10.0.3.1")
				must(t, err)
				f, err := first.Open("file", true)
				must(t, err)
				_, err = f.WriteAt(make([]byte, 100_000), 0)
				must(t, err)
				must(t, f.Sync())
				must(t, f.Close())
				// so it is in nobody's way when it dies, but writes a chunk
				must(t, other.Remove("file"))
				first.kill(true)
				time.Sleep(time.Minute)
				next, err := c.mountAt("10.0.3.1")
				must(t, err)
				_, err = next.Look("")
				must(t, err)
				if leads {
					c.masters[0].kill(false, 0)
					c.masters[0].start()
					c.masters[0].awaitServing()
				} else {
					must(t, next.volume.Close(bg))
				}
				s.awaitEmptyDisks()
				must(t, next.volume.Close(bg))
				must(t, other.volume.Close(bg))
				s.stop()
			})
		})
	}
}

// TestNobodyRunsToTheDead kills the leader, which the others take for it until they miss it. A
// mount waits with them instead of asking again and again: thousands would keep them from the
// election.
func TestNobodyRunsToTheDead(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 3, 1, 1)
		s := newSimulation(c, 1, 1)
		time.Sleep(time.Minute) // until all masters vote
		m := s.workers[0].mount
		must(t, m.Mkdir("before"))
		before := m.host.CountRefused()
		c.masters[0].kill(true, 0)
		must(t, m.Mkdir("after"))
		must(t, m.volume.Sync(bg))
		if n := m.host.CountRefused() - before; n > 3 {
			t.Errorf("the mount has tried to reach the dead leader %d times", n)
		}
		must(t, m.volume.Close(bg))
		s.stop()
	})
}

// TestMachineWithLeaderAndMount has a machine lose its power on which the leader ran, and a mount.
// Another mount goes on in its own directory before the session of that one has ended.
func TestMachineWithLeaderAndMount(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 3, 1, 1)
		s := newSimulation(c, 1, 2)
		time.Sleep(time.Minute) // until all masters vote
		here, gone := s.workers[0].mount, s.workers[1].mount
		must(t, here.Mkdir("own"))
		must(t, gone.Mkdir("other"))
		f, err := here.Open("own/file", true)
		must(t, err)
		must(t, f.Sync())
		for range 3 { // so that both get leases
			_, err = here.Look("own")
			must(t, err)
			_, err = gone.Look("other")
			must(t, err)
		}
		c.masters[0].kill(false, 0)
		gone.kill(true)
		began := time.Now()
		_, err = f.WriteAt([]byte("goes on"), 0)
		must(t, err)
		must(t, f.Sync())
		waited := time.Since(began)
		t.Logf("fsync took %v", waited)
		if waited > 9*time.Second {
			t.Errorf("fsync takes %v", waited)
		}
		must(t, f.Close())
		_, err = here.Look("other")
		must(t, err)
		must(t, here.volume.Close(bg))
		s.stop()
	})
}
