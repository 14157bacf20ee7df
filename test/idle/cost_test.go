package idle

import (
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime/metrics"
	"testing"
	"time"

	"lcfs/embedded"
	lcfsfs "lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// quietMinutes lie between two full hours, whose scheduled snapshots are work.
const quietMinutes = 45

// countWakeUps returns how often in a minute the goroutines of this process wake, during a sleep of
// quietMinutes. Go's scheduler records every eighth wake-up.
func countWakeUps() (perMinute uint64) {
	read := func() (n uint64) {
		sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
		metrics.Read(sample)
		for _, count := range sample[0].Value.Float64Histogram().Counts {
			n += 8 * count
		}
		return n
	}
	before := read()
	time.Sleep(quietMinutes * time.Minute)
	return (read() - before) / quietMinutes
}

// expectWakeUps fails above a limit, which must lie less than 60 above the present count. A loop
// that wakes each second then exceeds it.
func expectWakeUps(t *testing.T, limit uint64) {
	t.Helper()
	n := countWakeUps()
	t.Logf("%d wake-ups a minute", n)
	if n > limit {
		t.Errorf("goroutines wake %d times a minute; want at most %d: does a loop lack wait.Loops?", n, limit)
	}
}

// hashFiles returns the hash of each file below dir.
func (c *cluster) hashFiles() map[string][sha256.Size]byte {
	hashes := map[string][sha256.Size]byte{}
	c.must(filepath.WalkDir(c.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		hashes[path] = sha256.Sum256(content)
		return err
	}))
	return hashes
}

// runLocal runs a test in virtual time, with a local volume that is open.
func runLocal(t *testing.T, test func(*cluster, *mount)) {
	memnet.Run(t, func(t *testing.T) {
		c := &cluster{T: t, dir: t.TempDir()}
		e, err := embedded.Start(bg, embedded.Config{Dir: c.dir, Replicas: 1, Log: discard, Network: memnet.Of(t)})
		c.must(err)
		defer func() { c.must(e.Stop()) }()
		token, err := e.ClientToken()
		c.must(err)
		cfg := lcfsfs.Config{Masters: []string{e.Addr()}, Network: e.Network(), SyncLog: e.SyncLog(), Clock: newClock()}
		cfg.Identity, _, err = cfg.Network.Enrol(bg, token, lcfs.RoleClient, "", "", "")
		c.must(err)
		cfg.Keys, err = keys.NewIdentity()
		c.must(err)
		c.must(lcfsfs.Format(bg, cfg, func(*keys.Identity) error { return nil }))
		v, err := lcfsfs.Open(bg, cfg)
		c.must(err)
		defer func() { c.must(v.Close(bg)) }()
		test(c, &mount{Root: v.Root(bg), volume: v})
	})
}

func TestCostOfLocalVolume(t *testing.T) {
	runLocal(t, func(c *cluster, m *mount) {
		time.Sleep(time.Hour) // the first scheduled snapshot does not wait for a full hour
		c.write(m, "a")
		time.Sleep(settleTime)
		before := c.hashFiles()
		expectWakeUps(c.T, 320)
		after := c.hashFiles()
		maps.DeleteFunc(after, func(path string, hash [sha256.Size]byte) bool { return before[path] == hash })
		for path := range after {
			c.Errorf("the resting volume has written %s", path)
		}
		c.expectWithin(100*time.Millisecond, "the first call", func() { c.expectFile(m, "a") })
	})
}

// TestCostOfLink allows the master's pings, each 10 s, and a few keep-alives.
func TestCostOfLink(t *testing.T) {
	runCluster(t, func(c *cluster) {
		m := c.mount()
		c.write(m, "a")
		time.Sleep(settleTime)
		dials, writes := m.dials.Load(), m.writes.Load()
		time.Sleep(quietMinutes * time.Minute)
		dials, writes = m.dials.Load()-dials, m.writes.Load()-writes
		c.Logf("%d connections and %d packets", dials, writes)
		if dials > 0 || writes > quietMinutes*13/2 {
			c.Errorf("in %d minutes, the mount opens %d connections and sends %d packets", quietMinutes, dials, writes)
		}
		c.expectState(m, "resting")
	})
}

// TestCostWithoutNetwork stops the servers before the rest, while the mount has a lease and an open
// chunk.
func TestCostWithoutNetwork(t *testing.T) {
	runCluster(t, func(c *cluster) {
		m := c.mount()
		c.write(m, "a")
		time.Sleep(10 * time.Second)
		c.stopServers()
		time.Sleep(settleTime)
		dials := m.dials.Load()
		expectWakeUps(c.T, 125)
		if dials = m.dials.Load() - dials; dials > quietMinutes+1 {
			c.Errorf("the mount tries %d connections in %d minutes", dials, quietMinutes)
		}
		c.startServers()
		c.expectWithin(time.Second, "the first call", func() { c.expectFile(m, "a") })
	})
}
