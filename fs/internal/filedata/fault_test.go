package filedata

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/losses"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// faults makes steps fail. faults is safe for concurrent use.
type faults struct {
	mu    sync.Mutex
	fails func(op chunktest.Op) bool // guarded by mu
	count int                        // guarded by mu
}

func (f *faults) inject(c *chunktest.Cluster) {
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		f.mu.Lock()
		fail := f.fails(op)
		if fail {
			f.count++
		}
		f.mu.Unlock()
		switch {
		case !fail:
			return nil
		case op == chunktest.OpCommit: // the masters may close chunks at any time
			c.CloseAll()
			return nil
		}
		return &lcfs.Error{Op: string(op), Kind: lcfs.Unavailable, Server: "server-1", Err: errors.New("test")}
	}
}

// TestFaults lets steps fail at random: nobody notices.
func TestFaults(t *testing.T) { harness.RunInVirtualTime(t, testFaults) }

func testFaults(t *testing.T) {
	for seed := range uint64(4) {
		d, c := startData(t, 16<<20)
		rnd := rand.New(rand.NewPCG(seed, 0))
		f := &faults{fails: func(chunktest.Op) bool { return rnd.IntN(25) == 0 }}
		f.inject(c)
		m := newModel(t, d, c, 2, seed)
		for range 200 {
			m.doRandomStep(2 << 20)
		}
		m.check()
	}
}

// TestEachStep fails each step once, early or late.
func TestEachStep(t *testing.T) { harness.RunInVirtualTime(t, testEachStep) }

func testEachStep(t *testing.T) {
	for _, op := range []chunktest.Op{chunktest.OpOpen, chunktest.OpDial, chunktest.OpAppend, chunktest.OpSync,
		chunktest.OpCommit, chunktest.OpDone, chunktest.OpClose, chunktest.OpRead} {
		for hit := range 3 {
			d, c := startData(t, 16<<20)
			n := 0
			f := &faults{fails: func(o chunktest.Op) bool {
				if o == op {
					n++
				}
				return o == op && n == hit+1
			}}
			f.inject(c)
			m := newModel(t, d, c, 2, uint64(hit))
			m.write(0, 600<<10)
			m.write(600<<10, 500<<10)
			m.flush()
			for i := range 4 {
				m.write(i<<18+i, 3000)
				m.flush()
			}
			c.CloseAll()
			m.write(100, 50<<10)
			m.check()
			synctest.Wait() // a failed chunk is closed after its jobs have moved on
			f.mu.Lock()
			if f.count == 0 && hit == 0 {
				t.Errorf("no %s has failed", op)
			}
			f.mu.Unlock()
		}
	}
}

// TestFull reports a full cluster until somebody has heard of it, drops what has no room, and goes
// on when there is room again.
func TestFull(t *testing.T) { harness.RunInVirtualTime(t, testFull) }

func testFull(t *testing.T) {
	d, c := startData(t, 0)
	var mu sync.Mutex
	full := true
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		mu.Lock()
		defer mu.Unlock()
		if full && op == chunktest.OpOpen {
			return lcfs.NoSpace
		}
		return nil
	}
	m := newModel(t, d, c, 2, 1)
	m.write(0, 10<<20)
	if err := d.Flush(context.Background(), 2); !errors.Is(err, lcfs.NoSpace) {
		t.Errorf("flush: %v", err)
	}
	d.cfg.Losses.MarkReported(2)
	if err := d.Flush(context.Background(), 2); err != nil {
		t.Errorf("reported again: %v", err)
	}
	if _, _, dirty := d.PendingAttrs(2); dirty {
		t.Error("the data is still there")
	}
	if writes, _, _ := d.Memory(); writes != 0 {
		t.Errorf("%d bytes are still counted", writes)
	}
	mu.Lock()
	full = false
	mu.Unlock()
	m.write(0, 10<<20)
	m.check()
}

// TestRoomAfterForget writes when there has been no room for long, but a file was deleted just now:
// the data waits for the room that comes with that.
func TestRoomAfterForget(t *testing.T) { harness.RunInVirtualTime(t, testRoomAfterForget) }

func testRoomAfterForget(t *testing.T) {
	d, c := startData(t, 0)
	var refused atomic.Int32
	refused.Store(1 << 20)
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpOpen && refused.Add(-1) > 0 {
			return lcfs.NoSpace
		}
		return nil
	}
	m := newModel(t, d, c, 2, 1)
	m.write(0, 1<<20)
	if err := d.Flush(context.Background(), 2); !errors.Is(err, lcfs.NoSpace) {
		t.Errorf("flush: %v", err)
	}
	d.cfg.Losses.MarkReported(2)
	refused.Store(2) // once, as this test's writer waits for a moment only
	d.Forget(3)
	m.write(0, 1<<20)
	m.check()
}

// TestBothFsyncsHear has two programs write to one file, for which there is no room. Each fsync
// reports it, together or one after the other.
func TestBothFsyncsHear(t *testing.T) { harness.RunInVirtualTime(t, testBothFsyncsHear) }

func testBothFsyncsHear(t *testing.T) {
	for _, together := range []bool{true, false} {
		d, c := startData(t, 0)
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op == chunktest.OpOpen {
				return lcfs.NoSpace
			}
			return nil
		}
		programs := []*losses.Handle{d.cfg.Losses.Open(2), d.cfg.Losses.Open(2)}
		for i := range programs {
			if err := d.Write(context.Background(), 2, fid, Rules{}, int64(i)*4096, make([]byte, 4096), 1); err != nil {
				t.Fatal(err)
			}
		}
		var wg sync.WaitGroup
		for i, p := range programs {
			wg.Go(func() {
				if err := errors.Join(d.WriteOut(context.Background(), 2), p.Fsync()); !errors.Is(err, lcfs.NoSpace) {
					t.Errorf("together: %v; fsync %d: %v", together, i, err)
				}
				if err := errors.Join(d.WriteOut(context.Background(), 2), p.Fsync()); err != nil {
					t.Errorf("together: %v; fsync %d reports it again: %v", together, i, err)
				}
			})
			if !together {
				wg.Wait()
			}
		}
		wg.Wait()
	}
}

// refusing refuses commits that name inode 3.
type refusing struct{ *chunktest.Cluster }

func (r refusing) Commit(ctx context.Context, updates []chunkio.FileUpdate, chunks []meta.ChunkCommit) error {
	for _, c := range updates {
		if c.Ino == 3 {
			return lcfs.E("commit", lcfs.Corrupt, nil)
		}
	}
	return r.Cluster.Commit(ctx, updates, chunks)
}

// TestRefused has one file whose commits are refused among others: the others do not suffer.
func TestRefused(t *testing.T) { harness.RunInVirtualTime(t, testRefused) }

func testRefused(t *testing.T) {
	c := chunktest.New(t.Errorf)
	cfg := newConfig(c, 0)
	cfg.Meta = refusing{c}
	d := New(cfg)
	defer d.Close()
	var files []*model
	for i := range lcfs.Ino(6) {
		m := newModel(t, d, c, i+1, 1)
		m.write(0, 5000)
		files = append(files, m)
	}
	if err := d.Flush(context.Background()); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("flush: %v", err)
	}
	for _, m := range files {
		if m.ino != 3 {
			m.check()
		}
	}
	if _, _, dirty := d.PendingAttrs(3); dirty {
		t.Error("the refused data is still there")
	}
}

// TestRedoIsRead reads what replicas have not got yet.
func TestRedoIsRead(t *testing.T) { harness.RunInVirtualTime(t, testRedoIsRead) }

func testRedoIsRead(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Lag = true
	d := New(newConfig(c, 0)) // without Run nothing is synced later
	defer d.Close()
	m := newModel(t, d, c, 2, 1)
	m.write(0, 300<<10)
	m.flush()
	for i := range 5 {
		m.write(250<<10+i*20<<10, 50<<10)
		m.flush()
	}
	if n := c.Count(); n.Redo != 5 {
		t.Errorf("%+v", n)
	}
	m.check()
}

// TestNewSession reads while the servers refuse the session, as it has ended, and this mount has
// yet to hear of that and get tickets of the next one.
func TestNewSession(t *testing.T) { harness.RunInVirtualTime(t, testNewSession) }

func testNewSession(t *testing.T) {
	d, c := startData(t, 0)
	var refusals atomic.Int32
	c.Fail = func(op chunktest.Op, id lcfs.ChunkID) error {
		if op == chunktest.OpRead && refusals.Add(1) <= 5 {
			return &lcfs.Error{Op: "read", Kind: lcfs.Unauthenticated, Chunk: id}
		}
		return nil
	}
	m := newModel(t, d, c, 2, 1)
	m.write(0, 100<<10)
	m.flush()
	m.check()
}

// TestInterrupted gives up waiting, not the data.
func TestInterrupted(t *testing.T) { harness.RunInVirtualTime(t, testInterrupted) }

func testInterrupted(t *testing.T) {
	d, c := startData(t, 0)
	hold := make(chan struct{})
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error { <-hold; return nil }
	m := newModel(t, d, c, 2, 1)
	m.write(0, 5<<20)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := d.Flush(ctx, 2); !errors.Is(err, lcfs.Interrupted) {
		t.Errorf("flush: %v", err)
	}
	if err := d.PrepareTruncate(ctx, 2, 100); !errors.Is(err, lcfs.Interrupted) {
		t.Errorf("truncate: %v", err)
	}
	close(hold)
	m.truncate(100)
	m.check()
}

func TestAppendAndForget(t *testing.T) { harness.RunInVirtualTime(t, testAppendAndForget) }

func testAppendAndForget(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	m.write(0, 100)
	var want []byte
	want = append(want, m.content...)
	for _, p := range []string{"one", "two"} {
		if err := d.Append(context.Background(), 2, fid, Rules{}, []byte(p), 5, func() {}); err != nil {
			t.Fatal(err)
		}
		want = append(want, p...)
	}
	m.content = want
	m.check()

	other := newModel(t, d, c, 3, 1)
	other.write(0, 1000)
	if size, mtime, dirty := d.PendingAttrs(3); size != 1000 || mtime != 1 || !dirty {
		t.Errorf("pending: %d, %d, %v", size, mtime, dirty)
	}
	d.Forget(3)
	if err := d.Flush(context.Background()); err != nil {
		t.Error(err)
	}
	if size, _ := c.Size(3); size != 0 {
		t.Errorf("a forgotten file was committed, %d bytes", size)
	}
}

// TestKeepOnce writes over bytes that are under way, and loses the new ones. When the old ones are
// lost too, they do not take the place of those.
func TestKeepOnce(t *testing.T) { harness.RunInVirtualTime(t, testKeepOnce) }

func testKeepOnce(t *testing.T) {
	d, c := startData(t, 0)
	end := make(chan struct{})
	t.Cleanup(func() { close(end) })
	c.Fail = func(chunktest.Op, lcfs.ChunkID) error {
		<-end
		return nil
	}
	var kept []*Lost
	d.cfg.Keep = func(l *Lost) { kept = append(kept, l) }
	write := func(off int64, text string) {
		if err := d.Write(context.Background(), 2, fid, Rules{}, off, []byte(text), 1); err != nil {
			t.Fatal(err)
		}
	}
	write(0, "old")
	f := d.pinFile(2, false)
	defer d.unpin(f)
	do := func(what func()) {
		f.mu.Lock()
		defer f.mu.Unlock()
		what()
	}
	do(func() { f.startJobs(everything, chunkio.Job{}) })
	write(1, "new")
	lose := func() {
		f.salvageUncommitted(nil)
		f.dropDirty(everything)
	}
	do(lose)
	write(10, "other")
	do(lose)
	do(lose)
	var got string
	for _, l := range kept {
		for _, p := range l.Parts {
			got += fmt.Sprintf("%d:%s ", p.Off, p.Bytes)
		}
	}
	if want := "0:o 1:new 10:other "; got != want {
		t.Errorf("kept %q, want %q", got, want)
	}
}

// TestKeepUntold writes without room on the servers. When Config.Keep is called, Config.Losses must
// already show the loss as unreported.
func TestKeepUntold(t *testing.T) { harness.RunInVirtualTime(t, testKeepUntold) }

func testKeepUntold(t *testing.T) {
	d, c := startData(t, 0)
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpOpen {
			return lcfs.NoSpace
		}
		return nil
	}
	kept := 0
	d.cfg.Keep = func(l *Lost) {
		kept++
		if heard, _ := d.cfg.Losses.ReportState(l.Ino); heard {
			t.Error("it counts as heard of")
		}
	}
	if err := d.Write(context.Background(), 2, fid, Rules{}, 0, make([]byte, 10), 1); err != nil {
		t.Fatal(err)
	}
	if err := d.WriteOut(context.Background(), 2); err != nil || kept != 1 {
		t.Errorf("kept %d times, %v", kept, err)
	}
}

// TestRedoAlone reads what was just synced while no server has the chunk any more: the masters
// still have its last bytes.
func TestRedoAlone(t *testing.T) { harness.RunInVirtualTime(t, testRedoAlone) }

func testRedoAlone(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Lag = true
	c.Fail = func(op chunktest.Op, id lcfs.ChunkID) error {
		if op != chunktest.OpRead {
			return nil
		}
		return &lcfs.Error{Op: "read", Kind: lcfs.IO, Chunk: id}
	}
	d := New(newConfig(c, 0)) // without Run the masters keep the redo
	defer d.Close()
	m := newModel(t, d, c, 2, 1)
	m.write(0, 3000)
	m.check()
}
