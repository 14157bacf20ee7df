package filedata

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// makeFull makes a cluster refuse new chunks until the result is set to false.
func makeFull(c *chunktest.Cluster) *atomic.Bool {
	full := &atomic.Bool{}
	full.Store(true)
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if full.Load() && op == chunktest.OpOpen {
			return lcfs.NoSpace
		}
		return nil
	}
	return full
}

// writeMapped is like write, for the pages of a mapping.
func (m *model) writeMapped(off, n int) {
	m.content = append(m.content, make([]byte, max(0, off+n-len(m.content)))...)
	p := m.content[off : off+n]
	fillRandomly(m.rnd, p)
	if err := m.d.WriteMapped(m.t.Context(), m.ino, fid, Rules{}, int64(off), p, 1); err != nil {
		m.t.Fatal(err)
	}
}

// wantWaiting checks that a flush finds no room, and loses nothing.
func (m *model) wantWaiting() {
	m.t.Helper()
	if err := m.d.WriteOut(m.t.Context(), m.ino); !errors.Is(err, lcfs.NoSpace) {
		m.t.Fatalf("flush on a full cluster: %v", err)
	}
	if err := m.d.cfg.Losses.UnreportedLoss(m.ino); err != nil {
		m.t.Fatal(err)
	}
	m.read(0, len(m.content))
}

// TestMappedWait changes and cuts a file while its bytes travel between the dirty ranges and jobs
// that fail. The bytes are committed without a flush once there is room.
func TestMappedWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 64 << 10
		d, c := startData(t, 0)
		full := makeFull(c)
		m := newModel(t, d, c, 2, 1)
		for range 300 {
			off := m.rnd.IntN(size)
			m.writeMapped(off, 1+m.rnd.IntN(8<<10))
			switch m.rnd.IntN(4) {
			case 0:
				m.wantWaiting()
			case 1:
				d.flushOld(0)
			case 2:
				d.flushOld(0)
				m.truncate(off)
				m.writeMapped(size, 1)
			}
			m.read(0, len(m.content))
		}
		full.Store(false)
		time.Sleep(3 * maxAge)
		if writes, _, _ := d.Memory(); writes != 0 || d.waiting.Load() != 0 || d.dirty.Load() != 0 {
			t.Errorf("%d bytes are in memory, %d wait, and %d are dirty", writes, d.waiting.Load(), d.dirty.Load())
		}
		m.check()
	})
}

// TestMappedBound has three files wait for room. The one that exceeds the memory is lost, and so is
// an ordinary write. The removal of a file makes room for the next one.
func TestMappedBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := startData(t, 16<<20) // 6 MiB may wait
		var reports atomic.Int32
		d.cfg.LostPages = func() { reports.Add(1) }
		full := makeFull(c)
		file := func(ino lcfs.Ino, size int) *model {
			m := newModel(t, d, c, ino, 1)
			m.writeMapped(0, size)
			return m
		}
		wantLost := func(ino lcfs.Ino, reported bool) {
			t.Helper()
			err := d.Flush(t.Context(), ino)
			if !errors.Is(err, lcfs.NoSpace) || d.PendingBytes(ino) > 0 || (reports.Load() > 0) != reported {
				t.Fatalf("inode %d: %d pending bytes, %d reports, %v", ino, d.PendingBytes(ino), reports.Load(), err)
			}
		}
		first, second := file(2, 1<<20), file(3, 4<<20)
		first.wantWaiting()
		second.wantWaiting()
		newModel(t, d, c, 4, 1).write(0, 10<<20)
		wantLost(4, false)
		wantLost(file(5, 2<<20).ino, true)

		d.flushOld(0)
		d.Forget(second.ino) // with a job in flight
		if n := d.waiting.Load(); n > 2<<20 {
			t.Fatalf("%d bytes count as waiting after the removal", n)
		}
		last := file(6, 4<<20)
		time.Sleep(3 * maxAge)
		last.wantWaiting()
		full.Store(false)
		time.Sleep(3 * maxAge)
		first.check()
		last.check()
	})
}

// TestInheritWaiting lets the process die while pages wait. They go on waiting in the next one.
func TestInheritWaiting(t *testing.T) { harness.RunInVirtualTime(t, testInheritWaiting) }

func testInheritWaiting(t *testing.T) {
	c := chunktest.New(t.Errorf)
	full := makeFull(c)
	p := startMortal(t, c, handovertest.New(t))
	m := newModel(t, p.d, c, 2, 1)
	m.writeMapped(0, 10_000)
	p.d.flushOld(0)
	m.writeMapped(3000, 1000)
	m.wantWaiting()
	m.writeMapped(3500, 1000)
	var before, after int64
	withLockedFile(m.d, m.ino, func(f *file) { before = f.waitsSince })
	p.gate.Lock()
	m.d = p.dieAndRestart(t, m.ino).d
	m.wantWaiting()
	if withLockedFile(m.d, m.ino, func(f *file) { after = f.waitsSince }); before == 0 || after != before {
		t.Errorf("the bytes waited since %d, and after the takeover since %d", before, after)
	}
	if m.d.IsBusy() {
		t.Error("bytes that wait for room count as being on their way")
	}
	full.Store(false)
	withLockedFile(m.d, m.ino, func(f *file) { f.failed = time.Time{} })
	m.check()
}
