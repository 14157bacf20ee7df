package together

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestCounting lets three mounts count under locks, while mounts sleep and are taken over, and
// leaders die. LCFS_TEST_SOAK says for how long; without it, each event happens once.
func TestCounting(t *testing.T) {
	c := newCounting(t, cluster.Config{})
	c.run(func() { c.sleep(func(int) {}) }, func() { c.sleep(c.killWorker) },
		func() { c.sleep(func(int) { c.killLeader() }) },
		func() { c.killWorker(c.chooseMount()) }, c.replaceWorker, c.killLeader)
}

// counting is a cluster whose mounts count. Only the test's goroutine uses it.
type counting struct {
	*testing.T
	*cluster.Cluster
	random  *rand.Rand
	counts  counts
	figures map[string]int
}

func newCounting(t *testing.T, config cluster.Config) *counting {
	config.Masters, config.Chunkservers, config.Replicas, config.Mounts = masters, 1, 1, 3
	config.Address, config.Apart = site.Address, true
	c := &counting{T: t, Cluster: cluster.New(t, config), random: rand.New(rand.NewPCG(harness.Seed(t), 0)),
		figures: map[string]int{}}
	c.ExpectLoss(t, "mount-1", "mount-2", "mount-3") // the model decides which losses are faults
	c.counts = createCounts(t, c.Mounts[0], "")
	return c
}

// run causes the events in rounds, each in a random order, while the counters work.
func (c *counting) run(events ...func()) {
	duration, _ := time.ParseDuration(os.Getenv("LCFS_TEST_SOAK")) // 0 without a soak
	stop := c.counts.startCounters(c.Mounts)
	defer stop()
	began := time.Now()
	// A change of the leader costs the spared locks, and a busy machine may cause one in any nap.
	for c.figures["locks regained"] == 0 || time.Since(began) < duration {
		for _, i := range c.random.Perm(len(events)) {
			time.Sleep(time.Duration(c.random.Int64N(int64(4 * counterRest))))
			events[i]()
			c.Up(c)
			if c.Failed() {
				c.FailNow()
			}
		}
		if c.figures["naps"] > 10 && c.figures["locks regained"] == 0 {
			c.Fatal("no lock comes back")
		}
	}
	stop()
	c.Logf("in %v: %v\n%s", time.Since(began).Round(time.Second), c.figures,
		strings.Join(c.counts.check(c.Mounts), "\n"))
}

func (c *counting) note(format string, args ...any) {
	c.Helper()
	c.Log(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (c *counting) chooseMount() int { return c.random.IntN(len(c.Mounts)) }

func nameMount(i int) string { return fmt.Sprint("mount-", i+1) }

// sleep stops a mount or cuts it off, until other mounts have taken some of its locks. The event
// comes before that, after it, or when the mount is back.
func (c *counting) sleep(event func(mount int)) {
	i := c.chooseMount()
	n, moment := c.counts.beginNap(c.random, c.Mounts[i]), c.random.IntN(3)
	wake := func() { c.Signal(c, nameMount(i), syscall.SIGCONT) }
	if c.random.IntN(2) == 0 {
		c.note("%s is stopped", nameMount(i))
		c.Signal(c, nameMount(i), syscall.SIGSTOP)
		moment = max(moment, 1) // a takeover would end the nap early
	} else {
		c.note("%s is cut off", nameMount(i))
		wake = c.Cut(c, nameMount(i))
	}
	for at, stage := range []func(){n.awaitLoss, wake, n.endWanted} {
		if at == moment {
			event(i)
		}
		stage()
	}
	regained, failed := n.endSpared()
	c.note("%d locks are lost, and %d of %d have come back; %v", len(n.wanted), regained, len(n.spared), failed)
	c.figures["naps"]++
	c.figures["locks lost"] += len(n.wanted)
	c.figures["locks spared"] += len(n.spared)
	c.figures["locks regained"] += regained
}

func (c *counting) killWorker(i int) {
	c.note("the worker of %s is killed", nameMount(i))
	cluster.KillProcess(c.Worker(c, nameMount(i)))(c)
	c.figures["takeovers"]++
}

func (c *counting) replaceWorker() {
	i := c.chooseMount()
	c.note("the worker of %s is replaced", nameMount(i))
	c.MustRun(c, "mount", "--replace", c.Mounts[i])
	c.figures["takeovers"]++
}

func (c *counting) killLeader() {
	leader := c.AwaitLeader(c)
	c.note("%s leads, and is killed", leader)
	c.Kill(c, leader)
	c.figures["leaders killed"]++
}

// countBesideSleeper lets the mounts count under locks, while a laptop sleeps in the middle of its
// steps. The status must name the laptop's programs that have lost a lock, until they have ended.
// The other locks must come back if the leader stays.
func (r *rig) countBesideSleeper() {
	l := r.mountLaptop()
	all := createCounts(r.T, l.point, l.dir)
	l.awaitSync()
	stop := all.startCounters(r.Mounts)
	defer stop()
	leader, began := r.Leader(), time.Now()
	n := all.beginNap(r.Rand, l.point)
	r.note("  the laptop sleeps")
	wake := r.Cut(r, laptopName)
	n.awaitLoss()
	chooseOne(r, r.killWorker, r.restartLeader, r.rotateKey, r.suspendVolume, r.restartChunkserver, func() {})()
	r.note("  the laptop wakes")
	wake()
	r.awaitRestartHint(true)
	chooseOne(r, l.replaceWorker, l.killWorker, func() {})()
	r.awaitRestartHint(true)
	n.endWanted()
	regained, failed := n.endSpared()
	r.note("  %d locks are lost, and %d of %d have come back", len(n.wanted), regained, len(n.spared))
	if r.Leader() == leader && !r.stalledSince(began) {
		r.Must(failed)
	}
	r.awaitRestartHint(false)
	stop()
	r.note("  %s", strings.Join(all.check([]string{l.point, r.anyMount()}), "\n    "))
	l.awaitSync()
	r.removeLaptop(l)
	r.removeAll(l.dir)
	r.Must(os.RemoveAll(filepath.Join(r.anyMount(), "lost+found"))) // has the writes of failed steps
}

// awaitRestartHint waits until the status advises to restart programs, or no longer does.
func (r *rig) awaitRestartHint(want bool) {
	cluster.Wait(r, fmt.Sprint("the hint about lost locks to be ", want), func() error {
		out, err := r.run("status", "--json") // the exit status is the health
		if len(out) == 0 || bytes.Contains(out, []byte("restart these programs")) != want {
			return fmt.Errorf("the status is %s, %v", out, err)
		}
		return nil
	})
}
