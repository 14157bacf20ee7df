package ops_test

import (
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

var seed = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of random workloads")

// TestAlone runs every operation on one mount under the lease, and compares with a plain model; at
// the end a mount that knows nothing has to find the same, and every digest good.
func TestAlone(t *testing.T) {
	for _, nodes := range []int{0, 40} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			t.Log("seed", *seed)
			w := newWorld(t).withData(t)
			w.MaxExtents = 20
			m := w.mount(t, true, func(c *metadata.Config) { c.MaxNodes, c.MaxNames = nodes, nodes/10 })
			m.grantVolumeLease()
			random := opstest.New(*seed, 1, []lcfs.Ino{lcfs.RootIno}, m.Volume)
			for i := range 6000 {
				if err := random.Step(); err != nil {
					t.Fatalf("step %d: %v", i, err)
				}
			}
			must(t, random.Check(m.Volume))
			must(t, m.SyncAll(bg))
			must(t, random.Check(w.mount(t, false).Volume))
		})
	}
}

// TestThrough runs workers on three mounts without a lease, each operation on any of them: what one
// mount has returned, all others see.
func TestThrough(t *testing.T) {
	t.Log("seed", *seed)
	w := newWorld(t).withData(t)
	w.MaxExtents = 20
	forgetful := w.mount(t, true, func(c *metadata.Config) { c.MaxNodes, c.MaxNames = 40, 4 })
	mounts := []*mount{w.mount(t, true), w.mount(t, true), forgetful}
	shared := []lcfs.Ino{lcfs.RootIno, mounts[0].create(t, lcfs.RootIno, "a", meta.TypeDir),
		mounts[1].create(t, lcfs.RootIno, "b", meta.TypeDir)}
	var workers []*opstest.Worker
	var running sync.WaitGroup
	for i := range 5 {
		random := opstest.New(*seed, i, shared, mounts[0].Volume, mounts[1].Volume, mounts[2].Volume)
		workers = append(workers, random)
		running.Go(func() {
			for i := range 1000 {
				if err := random.Step(); err != nil {
					t.Errorf("%sstep %d: %v", random.Prefix, i, err)
					return
				}
			}
		})
	}
	running.Wait()
	cold := w.mount(t, false)
	for _, random := range workers {
		for _, m := range append(mounts, cold) {
			if err := random.Check(m.Volume); err != nil {
				t.Errorf("%s %v", random.Prefix, err)
			}
		}
	}
}
