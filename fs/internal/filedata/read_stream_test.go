package filedata

import (
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// newLocalFile returns a large file whose replicas are on this machine.
func newLocalFile(t *testing.T) *model {
	d, c := startData(t, 0)
	c.Near = true
	m := newModel(t, d, c, 2, 1)
	m.write(0, 7*unit+1234)
	m.flush()
	return m
}

func (m *model) readInSteps(step int) {
	for off := 0; off < len(m.content); off += step {
		m.read(off, step)
	}
}

func (m *model) cachedBytes() int64 { return m.d.cache.size() }

func TestLargeReadsBypassCache(t *testing.T) { harness.RunInVirtualTime(t, testLargeReadsBypassCache) }

func testLargeReadsBypassCache(t *testing.T) {
	for _, step := range []int{streamFrom + page, unit - 1, 3*unit + 5} {
		m := newLocalFile(t)
		for off := 0; off+streamFrom < len(m.content); off += step {
			if m.read(off, step); m.cachedBytes() > 0 || m.c.Count().Reads > 0 {
				t.Fatalf("a read of %d bytes at %d uses the cache or a server", step, off)
			}
		}
	}
}

func TestLargeReadsOfChangedFile(t *testing.T) {
	harness.RunInVirtualTime(t, testLargeReadsOfChangedFile)
}

func testLargeReadsOfChangedFile(t *testing.T) {
	m := newLocalFile(t)
	m.write(unit+77, 5)
	m.write(9*unit, 2*unit) // behind a hole
	m.flush()
	m.write(4*unit, 9) // stays dirty
	m.readInSteps(unit)
	m.readInSteps(300_001)
}

// TestPrefetchResumesAfterBadStream has a local replica deliver a wrong byte.
func TestPrefetchResumesAfterBadStream(t *testing.T) {
	harness.RunInVirtualTime(t, testPrefetchResumesAfterBadStream)
}

func testPrefetchResumesAfterBadStream(t *testing.T) {
	d, c := startData(t, 0)
	var streams atomic.Int32
	c.Near, c.Fail = true, func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpStream && streams.Add(1) == 12 {
			return lcfs.Corrupt
		}
		return nil
	}
	m := newModel(t, d, c, 2, 1)
	m.write(0, 4*unit)
	m.flush()
	for i := range 12 {
		m.read(i*streamFrom, streamFrom)
	}
	if m.cachedBytes() < 2*unit {
		t.Errorf("only %d bytes are prefetched", m.cachedBytes())
	}
}

func TestBackwardReadsArePrefetched(t *testing.T) {
	harness.RunInVirtualTime(t, testBackwardReadsArePrefetched)
}

func testBackwardReadsArePrefetched(t *testing.T) {
	m := newLocalFile(t)
	for i := range 4 {
		m.read(6*unit-i*streamFrom, streamFrom)
	}
	if m.cachedBytes() == 0 {
		t.Error("nothing is prefetched")
	}
}
