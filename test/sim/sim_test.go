package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1) // most goroutines only wake the next one: more processors take longer
	lossfs.Main()
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

func newDisk(t *testing.T) *lossfs.Disk {
	t.Helper()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("mounting needs root")
	}
	return lossfs.Mount(t)
}

// TestSim lets LCFS_TEST_SEEDS clusters, one after another, live through a few rounds of faults.
func TestSim(t *testing.T) {
	first, count := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_SEEDS", 3)
	if testing.Short() {
		count = 1
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulateSeed(t, seed) })
	}
}

// longest in virtual time is some times what a simulation takes.
const longest = 40 * time.Minute

// simulateSeed runs the cluster of a seed, which chooses its size too.
func simulateSeed(t *testing.T, seed uint64) {
	t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSim ./test/sim", seed)
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		replicas := 2 + rnd.IntN(2)
		c := newClusterWith(t, disk, chooseDisks(disk, seed), seed, 1+2*rnd.IntN(2), replicas+1+rnd.IntN(2), replicas)
		c.rots = rnd.IntN(2) == 0
		defer time.AfterFunc(longest, func() { panic("it does not come to an end") }).Stop()
		c.useCaches(seed)
		several := seed%3 == 2
		if several {
			c.main = c.createVolume("main", 0)
		}
		s := newSimulation(c, seed, 2)
		s.useCompression(seed, s.workers[0].mount)
		if several {
			newNeighbours(s).runRounds(100)
		} else {
			for range 3 {
				s.runRound(100)
			}
		}
		if len(c.masters) == 1 {
			rollBackOnlyMaster(s)
			s.runRound(50)
		}
		s.removeAllAndStop()
		s.reportMoves()
		s.reportSwaps()
		t.Logf("%d masters, %d chunkservers, %d replicas: trace %s, %v of virtual time",
			len(c.masters), len(c.servers), replicas, s.traceDigest(), time.Since(s.began).Round(time.Second))
	})
}

// TestSimCoded is TestSim for clusters with erasure coding. They take longer, so it runs a third of
// LCFS_TEST_SEEDS.
func TestSimCoded(t *testing.T) {
	first, count := harness.Seed(t), (harness.EnvNumber(t, "LCFS_TEST_SEEDS", 6)+2)/3
	if testing.Short() {
		count = 1
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulateCoded(t, seed) })
	}
}

func simulateCoded(t *testing.T, seed uint64) {
	t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSimCoded ./test/sim", seed)
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		replicas := 2 + rnd.IntN(2)
		servers := replicas + 2 + rnd.IntN(5-replicas)
		var zones []string
		if servers > 4 && rnd.IntN(3) == 0 {
			zones = []string{"a", "b", "c", "d"}
		}
		c := newClusterWith(t, disk, chooseDisks(disk, seed), seed, 1+2*rnd.IntN(2), servers, replicas, zones...)
		c.rots = rnd.IntN(2) == 0
		defer time.AfterFunc(2*longest, func() { panic("it does not come to an end") }).Stop()
		c.useCaches(seed)
		if seed%3 == 2 {
			c.main = c.createVolume("main", 0)
		}
		s := newCoding(newSimulation(c, seed, 2))
		s.addToTrace("%d masters, %d chunkservers, zones %v, %d replicas", len(c.masters), servers, zones, replicas)
		s.useCompression(seed, s.workers[0].mount)
		s.convertFirstChunk()
		for range 3 {
			s.runRound(50)
		}
		if len(c.masters) == 1 {
			s.rollBackMaster()
		}
		s.simulation.removeAllAndStop()
		s.reportMoves()
		s.reportSwaps()
		t.Logf("trace %s, %v of virtual time", s.traceDigest(), time.Since(s.began).Round(time.Second))
	})
}

// TestCloseAlone ends a mount that has pending changes while no master answers: it must
// not wait for one for ever.
func TestCloseAlone(t *testing.T) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, 1, 1, 1, 1)
		m, err := c.mountAt("10.0.3.1")
		must(t, err)
		f, err := m.Open("file", true)
		must(t, err)
		write := func() {
			_, err = f.WriteAt(make([]byte, 100), 0)
			must(t, err)
		}
		write()
		must(t, f.Sync()) // so there is a chunk
		c.masters[0].kill(false, 0)
		write()
		ctx, cancel := context.WithTimeout(bg, time.Minute)
		defer cancel()
		if err := m.volume.Close(ctx); err == nil {
			t.Error("closed without a master, and nothing was lost")
		}
		c.stop()
	})
}
