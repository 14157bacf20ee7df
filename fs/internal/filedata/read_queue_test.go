package filedata

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

func newFarData(t *testing.T, c *chunktest.Cluster) *Data {
	cfg := newConfig(c, minMemory)
	cfg.Line = func() client.Line { return client.Line{RoundTrip: 20 * time.Millisecond} }
	d := New(cfg)
	t.Cleanup(d.Close)
	return d
}

// writeColdFiles returns files that each begin with a hole, on a far Data that has not seen them.
func writeColdFiles(t *testing.T, count, size int) (files []*model, prefetch func()) {
	d, c := startData(t, 0)
	for i := range count {
		files = append(files, newModel(t, d, c, lcfs.Ino(2+i), 1))
		files[i].write(100, size)
	}
	if err := d.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.CloseAll()
	synctest.Wait()
	d = newFarData(t, c)
	var all []meta.Extent
	for _, m := range files {
		list, _, _ := c.Extents(t.Context(), m.ino, everything)
		m.d, list[0].Origin = d, fid
		all = append(all, list[0], list[0]) // a clone has the same extent
	}
	return files, func() {
		d.PrefetchFiles(func(context.Context) []meta.Extent { return all })
		synctest.Wait()
	}
}

func TestReadOvertakesHangingPrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, prefetch := writeColdFiles(t, 100, 80_000)
		last, began := files[99], time.Now()
		var started atomic.Bool
		last.c.Fail = func(chunktest.Op, lcfs.ChunkID) error {
			if !started.Load() {
				time.Sleep(time.Second)
			}
			return nil
		}
		prefetch()
		started.Store(true)
		if _, cache, _ := last.d.Memory(); cache > minMemory/4 {
			t.Errorf("the prefetch holds %d bytes", cache)
		}
		last.read(0, 1<<20)     // queued
		files[0].read(0, 1<<20) // evicted
		if time.Since(began) > 0 {
			t.Error("the reads have waited for the prefetch")
		}
	})
}

func TestFailedPrefetchIsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, prefetch := writeColdFiles(t, 10, 1000)
		var requests atomic.Int32
		files[0].c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op != chunktest.OpRead || requests.Add(1) > 1 {
				return nil
			}
			time.Sleep(time.Millisecond)
			return lcfs.E("read", lcfs.Corrupt, nil)
		}
		prefetch()
		files[3].read(0, 2000) // waits for the prefetch
		files[4].read(0, 2000)
		if synctest.Wait(); requests.Load() != 3 {
			t.Errorf("%d requests for a prefetch and two reads", requests.Load())
		}
	})
}

func TestSyncedAppendsShareRequest(t *testing.T) {
	harness.RunInVirtualTime(t, testSyncedAppendsShareRequest)
}

func testSyncedAppendsShareRequest(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	for i := range 100 {
		m.write(i*100, 100)
		m.flush()
	}
	c.CloseAll()
	if m.read(0, 10_000); c.Count().Reads != 1 {
		t.Errorf("%d requests", c.Count().Reads)
	}
}

func TestRandomReadFetchesOneBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files, _ := writeColdFiles(t, 1, 2<<20)
		blocks := []int{20, 3, 11, 29}
		for _, b := range blocks {
			files[0].read(b*lcfs.BlockSize+page, page)
		}
		synctest.Wait()
		if n := files[0].c.Count().ReadBytes; n != len(blocks)*(lcfs.BlockSize+lcfs.BlockOverhead) {
			t.Errorf("%d reads have fetched %d bytes", len(blocks), n)
		}
		for _, b := range files[0].rnd.Perm(32) { // dense reads fetch the rest at once
			files[0].read(b*lcfs.BlockSize+page, page)
		}
		if n := files[0].c.Count().Reads; n > 16 {
			t.Errorf("%d requests for 32 blocks", n)
		}
	})
}

func TestFarMountSendsFilesEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		d := newFarData(t, c)
		d.meter.limit.Store(d.meter.most)
		for i := range 100 {
			newModel(t, d, c, lcfs.Ino(2+i), 1).write(0, 20_000)
		}
		synctest.Wait()
		if d.dirty.Load() > 2*earlyBytes || c.Count().Commits > 0 {
			t.Errorf("%d bytes are not sent after %d commits", d.dirty.Load(), c.Count().Commits)
		}
	})
}

func TestOwnWritesAreNotFetched(t *testing.T) {
	harness.RunInVirtualTime(t, testOwnWritesAreNotFetched)
}

func testOwnWritesAreNotFetched(t *testing.T) {
	c := chunktest.New(t.Errorf)
	var failed atomic.Bool
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpAppend && !failed.Swap(true) { // the bytes move to another chunk
			return lcfs.E("append", lcfs.Unavailable, nil)
		}
		return nil
	}
	m := newModel(t, newFarData(t, c), c, 2, 1)
	for range 3 {
		for range 20 {
			m.write(m.rnd.IntN(1<<20), 1+m.rnd.IntN(50_000))
		}
		m.flush()
	}
	if m.read(0, 2<<20); c.Count().Reads != 0 {
		t.Errorf("%d requests", c.Count().Reads)
	}
}
