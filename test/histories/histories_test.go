package histories

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// atOnce is how many histories happen at the same time, in the same mounts, which are struck
// together.
const atOnce = 10

// TestHistories lets programs in several mounts work on few names at once, again and again, while a
// mount or the leader is killed, stopped or cut off.
func TestHistories(t *testing.T) {
	seed, many := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_HISTORIES", 50)
	t.Logf("again with: scripts/test --seed %d ./test/histories", seed)
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 1, Replicas: 1, Mounts: 3, Apart: true})
	began := time.Now()
	for first := uint64(0); first < many && !t.Failed(); first += atOnce {
		b := newBlow(t, c, rand.New(rand.NewPCG(seed, first)), int(first/atOnce))
		var all sync.WaitGroup
		for i := first; i < first+atOnce; i++ {
			name, p := fmt.Sprint(seed, "-", i), b.plan(rand.New(rand.NewPCG(seed, i)))
			all.Go(func() {
				if err := runHistory(t, c.Mounts, name, p).Check(name); err != nil {
					t.Errorf("%s: %v", b.what, err)
				}
			})
		}
		all.Wait()
		checkSalvaged(t, c, b.gone)
		t.Logf("%v: %s", time.Since(began).Round(time.Second), b.what)
	}
	t.Run("planted", func(t *testing.T) {
		t.Setenv("TMPDIR", t.TempDir()) // nobody needs to see what is wrong with these
		c.Mount(t, "names.current=fail")
		c.ExpectLoss(t, "mount-4")
		for i := range many {
			name := fmt.Sprint(seed, "-planted-", i)
			p := &Plan{Rand: rand.New(rand.NewPCG(seed, many+i)), Calls: 25, Victim: -1, Pause: func(*rand.Rand) {}}
			if runHistory(t, c.Mounts, name, p).Check(name) != nil {
				return
			}
		}
		t.Error("nobody noticed a mount that believes what it remembers")
	})
}

// runHistory makes a directory for a history, and lets programs work in it.
func runHistory(t *testing.T, mounts []string, name string, p *Plan) *History {
	t.Helper()
	for _, dir := range []string{"", "a", "b"} {
		if err := os.Mkdir(filepath.Join(mounts[p.Rand.IntN(len(mounts))], name, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	p.Mounts = len(mounts)
	systems := make([]kernel, len(mounts))
	for i, mount := range mounts {
		var err error
		if p.Dirs, err = systems[i].enter(mount, name); err != nil {
			t.Fatalf("%s lacks a directory that was made before: %v", mount, err)
		}
		defer systems[i].leave()
	}
	p.System = func(mount int) System { return &systems[mount] }
	return Run(p)
}
