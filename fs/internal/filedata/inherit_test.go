package filedata

import (
	"bytes"
	"context"
	"reflect"
	"sync"
	"testing"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// mortal is a Data whose commits a test can hold back, and whose process can die.
type mortal struct {
	*chunktest.Cluster
	d      *Data
	memory handovertest.Memory
	gate   sync.RWMutex // commits wait while it is locked
	dead   bool
	kept   []*Lost
}

func startMortal(t *testing.T, c *chunktest.Cluster, memory handovertest.Memory) *mortal {
	p := &mortal{Cluster: c, memory: memory}
	cfg := newConfig(c, 0)
	cfg.Meta, cfg.Shared = p, memory.Memory
	cfg.Keep = func(l *Lost) { p.kept = append(p.kept, l) }
	p.d = New(cfg)
	t.Cleanup(p.d.Close)
	if err := p.d.Inherit(); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *mortal) Commit(ctx context.Context, updates []FileUpdate, chunks []meta.ChunkCommit) error {
	p.gate.RLock()
	dead := p.dead
	if !dead {
		defer p.gate.RUnlock()
		return p.Cluster.Commit(ctx, updates, chunks)
	}
	p.gate.RUnlock()
	<-ctx.Done()
	return lcfs.E("commit", lcfs.Interrupted, ctx.Err())
}

// dieAndRestart ends the process, whose gate is locked, and returns the next one.
func (p *mortal) dieAndRestart(t *testing.T, ino lcfs.Ino) *mortal {
	var memory handovertest.Memory
	f := p.d.pinFile(ino, true)
	f.mu.Lock()
	memory, p.dead = p.memory.Heir(t), true
	f.mu.Unlock()
	p.gate.Unlock()
	p.d.Close()
	p.memory.Close()
	return startMortal(t, p.Cluster, memory)
}

// TestInherit lets the process die while some bytes are committed, some are in flight, and newer
// ones are dirty, often in the same buffer.
func TestInherit(t *testing.T) { harness.RunInVirtualTime(t, testInherit) }

func testInherit(t *testing.T) {
	const size, ino = 8 << 10, 2
	c := chunktest.New(t.Errorf)
	p := startMortal(t, c, handovertest.New(t))
	m := newModel(t, p.d, c, ino, 1)
	m.write(0, size)
	some := func() (off, n int) {
		off = m.rnd.IntN(size)
		return off, 1 + m.rnd.IntN(min(size-off, 1<<m.rnd.IntN(12)))
	}
	work := func(wait bool) {
		for range m.rnd.IntN(30) {
			off, n := some()
			if m.rnd.IntN(4) > 0 {
				for i := 0; i < n; i += 1 + n/3 { // in pieces, which extend their buffer
					m.write(off+i, min(1+n/3, n-i))
				}
				continue
			}
			var jobs []*job
			withLockedFile(p.d, ino, func(f *file) {
				f.startJobs(lcfs.Range{Off: int64(off), Len: int64(n)}, chunkio.Job{Wait: true})
				jobs = f.appendJobsInFlight(nil, 0)
			})
			if wait {
				_ = p.d.awaitJobs(t.Context(), jobs)
			}
		}
	}
	for range 300 {
		work(true)
		p.gate.Lock()
		work(false)
		p = p.dieAndRestart(t, ino)
		m.d = p.d
		m.read(0, size)
	}
	m.check()
	left := p.memory.Heir(t)
	if n := len(left.Inherited(handover.Buffer)) + len(left.Inherited(handover.Cut)); n > 0 {
		t.Errorf("%d records are left after a flush", n)
	}
	if writes, _, _ := p.d.Memory(); writes != 0 {
		t.Errorf("%d bytes are counted for writes after a flush", writes)
	}
}

// TestInheritOlderBuffer extends a buffer over bytes that a later buffer has in flight.
func TestInheritOlderBuffer(t *testing.T) { harness.RunInVirtualTime(t, testInheritOlderBuffer) }

func testInheritOlderBuffer(t *testing.T) {
	c := chunktest.New(t.Errorf)
	p := startMortal(t, c, handovertest.New(t))
	m := newModel(t, p.d, c, 2, 1)
	p.gate.Lock()
	m.write(0, 100)
	m.write(100, 10) // this buffer has room
	m.write(120, 10)
	withLockedFile(p.d, 2, func(f *file) { f.startJobs(lcfs.Range{Off: 120, Len: 10}, chunkio.Job{}) })
	m.write(110, 20)
	m.d = p.dieAndRestart(t, 2).d
	m.check()
}

// TestInheritAppend lets the process die before and after the note of an append.
func TestInheritAppend(t *testing.T) { harness.RunInVirtualTime(t, testInheritAppend) }

func testInheritAppend(t *testing.T) {
	for _, noted := range []bool{false, true} {
		c := chunktest.New(t.Errorf)
		p := startMortal(t, c, handovertest.New(t))
		m := newModel(t, p.d, c, 2, 1)
		m.write(0, 100)
		var note handover.Note
		note.Begin(p.memory.Memory, 4)
		ctx := context.WithValue(t.Context(), handover.NoteKey{}, &note)
		if err := p.d.WriteAtEnd(ctx, 2, fid, Rules{}, 100, make([]byte, 50), 5, p.d.MarkLosses()); err != nil {
			t.Fatal(err)
		}
		withLockedFile(p.d, 2, func(f *file) { f.record.Set(fileRequest, 4) })
		want := int64(150)
		if !noted {
			note.End()
			want = 100
		}
		p.gate.Lock()
		if size, mtime, _ := p.dieAndRestart(t, 2).d.PendingAttrs(2); size != want || mtime != 5 {
			t.Errorf("noted=%v: size %d and time %d, want %d and 5", noted, size, mtime, want)
		}
	}
}

// Inherited bytes get the number of replicas with which they were written.
func TestInheritReplicas(t *testing.T) { harness.RunInVirtualTime(t, testInheritReplicas) }

func testInheritReplicas(t *testing.T) {
	const ino = 2
	c := chunktest.New(t.Errorf)
	p := startMortal(t, c, handovertest.New(t))
	p.gate.Lock()
	rules := Rules{Class: lcfs.StorageClass{Replicas: 3}}
	if err := p.d.Write(t.Context(), ino, fid, rules, 0, []byte("x"), 1); err != nil {
		t.Fatal(err)
	}
	newModel(t, p.dieAndRestart(t, ino).d, c, ino, 1).flush()
	extents, _, err := c.Extents(t.Context(), ino, lcfs.Range{Len: 1})
	if err != nil || len(extents) != 1 {
		t.Fatal(extents, err)
	}
	if row, err := c.Chunk(t.Context(), extents[0].Chunk, true); err != nil || len(row.Replicas) != 3 {
		t.Errorf("the bytes are on %v, %v", row.GetReplicas(), err)
	}
}

// Lost bytes reach Config.Keep in each process, until they are dropped.
func TestInheritLost(t *testing.T) { harness.RunInVirtualTime(t, testInheritLost) }

func testInheritLost(t *testing.T) {
	const ino = 2
	p := startMortal(t, chunktest.New(t.Errorf), handovertest.New(t))
	want := []Part{{0, []byte("first")}, {100, bytes.Repeat([]byte("second"), 1000)}}
	for _, part := range want {
		if err := p.d.Write(t.Context(), ino, fid, Rules{}, part.Off, part.Bytes, 7); err != nil {
			t.Fatal(err)
		}
	}
	p.d.LoseDirty(lcfs.Fenced)
	for range 2 {
		p.gate.Lock()
		if p = p.dieAndRestart(t, ino); len(p.kept) != 1 {
			t.Fatalf("the next process keeps %d files", len(p.kept))
		}
		if l := p.kept[0]; l.Ino != ino || l.FID != fid || l.Mtime != 7 || l.Size != 6005 ||
			!reflect.DeepEqual(l.Parts, want) {
			t.Fatalf("it keeps %+v", l)
		}
	}
	p.d.DropLost(p.kept[0])
	p.gate.Lock()
	if used, next := p.d.kept.Load(), p.dieAndRestart(t, ino); used != 0 || len(next.kept) > 0 {
		t.Errorf("after Drop, %d bytes count, and the next process keeps %d files", used, len(next.kept))
	}
}
