package chunkio_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

const (
	block = lcfs.BlockSize
	step  = block + lcfs.BlockOverhead
)

func TestJoin(t *testing.T) {
	a := meta.Extent{Off: 1000, Len: 2 * block, Chunk: 1, Block: 64, Sealed: 2 * block}
	b := meta.Extent{Off: 1000 + 2*block, Len: 100, Chunk: 1, Block: 64 + 2*step, Sealed: 100}
	got, ok := chunkio.JoinExtents(a, b, block)
	if want := (meta.Extent{Off: 1000, Len: 2*block + 100, Chunk: 1, Block: 64, Sealed: 2*block + 100}); !ok ||
		got != want {
		t.Errorf("%v %+v", ok, got)
	}
	for what, change := range map[string]func(a, b *meta.Extent){
		"a gap in the file":        func(_, b *meta.Extent) { b.Off++ },
		"a gap in the chunk":       func(_, b *meta.Extent) { b.Block += step },
		"another chunk":            func(_, b *meta.Extent) { b.Chunk++ },
		"another origin":           func(_, b *meta.Extent) { b.Origin[0]++ },
		"a short block between":    func(a, b *meta.Extent) { a.Sealed--; a.Len--; b.Off-- },
		"the first cut at its end": func(a, b *meta.Extent) { a.Len--; b.Off-- },
		"the second cut in front":  func(_, b *meta.Extent) { b.Skip, b.Len = 1, 99 },
		"the border of a window":   func(a, b *meta.Extent) { a.Off, b.Off = lcfs.WindowSize-2*block, lcfs.WindowSize },
		"another codec":            func(a, _ *meta.Extent) { a.Codec = 1 },
		"another key":              func(_, b *meta.Extent) { b.Epoch++ },
		"more than a window has": func(a,
			_ *meta.Extent) {
			a.Skip = lcfs.WindowSize - 2*block
			a.Sealed = lcfs.WindowSize
		},
	} {
		x, y := a, b
		change(&x, &y)
		if _, ok := chunkio.JoinExtents(x, y, block); ok {
			t.Errorf("joined over %s", what)
		}
	}
}

func newJob(ino lcfs.Ino, off int64, n int, done chan error) *chunkio.Job {
	runs := []chunkio.Run{{Off: off, Parts: [][]byte{make([]byte, n)}}}
	return &chunkio.Job{Ino: ino, Runs: runs, Own: n >= 1<<20, Done: func(err error) { done <- err }}
}

// TestLeft writes large files where there is no room for another chunk: they go into the one that
// small files share.
func TestLeft(t *testing.T) { harness.RunInVirtualTime(t, testLeft) }

func testLeft(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Trust = true
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpOpen && c.Count().Opened > 0 {
			return lcfs.NoSpace
		}
		return nil
	}
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	defer w.Close()
	done := make(chan error, 1)
	w.Write(newJob(1, 0, 1000, done))
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	const size, room = 4 << 20, lcfs.MaxChunkSize
	for ino := lcfs.Ino(2); ino < 2+room/size-1; ino++ {
		w.Write(newJob(ino, 0, size, done))
		if err := <-done; err != nil {
			t.Fatalf("file %d: %v", ino, err)
		}
	}
}

// TestLeftKeepsReplicas: in a full cluster, a job does not go into a chunk with fewer replicas.
func TestLeftKeepsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		c.Trust = true
		w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		w.Write(newJob(1, 0, 1000, done))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op == chunktest.OpOpen {
				return lcfs.NoSpace
			}
			return nil
		}
		j := newJob(2, 0, 1000, done)
		j.Class.Replicas = 3
		w.Write(j)
		if err := <-done; lcfs.KindOf(err) != lcfs.NoSpace {
			t.Errorf("a job that wants 3 replicas, beside a chunk with 2: %v", err)
		}
	})
}

// blamed counts the servers that a Writer blames when it closes chunks.
type blamed struct {
	*chunktest.Cluster
	servers atomic.Int64
}

func (b *blamed) CloseChunk(ctx context.Context, id lcfs.ChunkID, suspects []string) error {
	b.servers.Add(int64(len(suspects)))
	return b.Cluster.CloseChunk(ctx, id, suspects)
}

// TestFullServerGetsNoBlame: the leader leaves out a server that mounts blame again and again.
func TestFullServerGetsNoBlame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op == chunktest.OpDial {
				return &lcfs.Error{Op: "create", Kind: lcfs.NoSpace, Server: "server-1"}
			}
			return nil
		}
		master := &blamed{Cluster: c}
		w := chunkio.NewWriter(chunkio.Config{Master: master, Servers: chunktest.Data{Cluster: c}, Commits: c,
			Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		w.Write(newJob(1, 0, 1000, done))
		if err := <-done; lcfs.KindOf(err) != lcfs.NoSpace || master.servers.Load() > 0 {
			t.Errorf("%v, and the server was blamed %d times", err, master.servers.Load())
		}
	})
}

// TestChunks looks at which chunk takes what.
func TestChunks(t *testing.T) { harness.RunInVirtualTime(t, testChunks) }

func testChunks(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Trust = true
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	defer w.Close()
	done := make(chan error, 1)
	write := func(ino lcfs.Ino, off int64, n int) lcfs.ChunkID {
		w.Write(newJob(ino, off, n, done))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		extents, _, _ := c.Extents(t.Context(), ino, lcfs.Range{Off: off, Len: 1})
		return extents[0].Chunk
	}
	small := write(1, 0, 1000)
	if write(2, 0, 10) != small {
		t.Error("small files do not share a chunk")
	}
	large := write(3, 0, 2<<20)
	if large == small || write(3, 2<<20, 2<<20) != large {
		t.Error("a large file has no chunk of its own")
	}
	if write(3, lcfs.WindowSize, 2<<20) == large {
		t.Error("the next window goes on in the same chunk")
	}
	before := write(2, 10, 10)
	w.RetireChunks()
	if write(2, 20, 10) == before {
		t.Error("data of the next session goes into a chunk of the last one")
	}
}

// TestClose gives up what cannot be written, and what comes too late.
func TestClose(t *testing.T) { harness.RunInVirtualTime(t, testClose) }

func testClose(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Fail = func(chunktest.Op, lcfs.ChunkID) error { return lcfs.Unavailable }
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	done := make(chan error, 2)
	w.Write(newJob(1, 0, 10, done))
	w.Close()
	w.Write(newJob(2, 0, 10, done))
	for range 2 {
		if err := <-done; err == nil {
			t.Error("written to nowhere")
		}
	}
}

// TestFenced loses the data of a session that has ended.
func TestFenced(t *testing.T) { harness.RunInVirtualTime(t, testFenced) }

func testFenced(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpCommit {
			return lcfs.Fenced
		}
		return nil
	}
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	defer w.Close()
	done := make(chan error, 1)
	w.Write(newJob(1, 0, 10, done))
	if err := <-done; !errors.Is(err, lcfs.Fenced) {
		t.Error(err)
	}
}

// TestReplicas: files share chunks only with files that ask for the same number of replicas.
func TestReplicas(t *testing.T) { harness.RunInVirtualTime(t, testReplicas) }

func testReplicas(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Trust = true
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	defer w.Close()
	done, small := make(chan error, 1), map[lcfs.ChunkID]bool{}
	for ino := lcfs.Ino(1); ino <= 30; ino++ {
		j := newJob(ino, 0, []int{100, 1 << 20}[ino%2], done)
		j.Class.Replicas = uint8(ino % 3)
		w.Write(j)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		extents, _, _ := c.Extents(t.Context(), ino, lcfs.Range{Len: 1})
		row, _ := c.Chunk(t.Context(), extents[0].Chunk, true)
		if want := []int{c.Replicas, 1, 2}[j.Class.Replicas]; len(row.Replicas) != want {
			t.Errorf("file %d has %d replicas, want %d", ino, len(row.Replicas), want)
		}
		if !j.Own {
			small[extents[0].Chunk] = true
		}
	}
	if len(small) != 3 {
		t.Errorf("small files with three rules lie in %d chunks", len(small))
	}
}

// TestGroups: each group of resealed bytes has its own chunk, and AnyGroup opens no further one.
func TestGroups(t *testing.T) { harness.RunInVirtualTime(t, testGroups) }

func testGroups(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Trust = true
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
	defer w.Close()
	done := make(chan error, 1)
	for i, group := range []chunkio.Group{chunkio.Lasting, chunkio.Pieces, chunkio.Joined, chunkio.AnyGroup} {
		j := newJob(lcfs.Ino(i+1), 0, 100, done)
		j.Instead, j.Group = []meta.Extent{{Len: 100}}, group
		j.Class.NoSnapshots = group == chunkio.AnyGroup // or a merge for shards would never fill a chunk
		w.Write(j)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got, want := c.Count().Opened, min(i+1, 3); int(got) != want {
			t.Errorf("after group %d, %d chunks are open, want %d", group, got, want)
		}
	}
}

// picky notes which servers are avoided when a chunk is opened.
type picky struct {
	*chunktest.Cluster
	avoided chan []string
}

func (p picky) Open(ctx context.Context, avoid []string, compact bool, replicas uint8) (*wire.ChunkRow, error) {
	p.avoided <- avoid
	return p.Cluster.Open(ctx, avoid, compact, replicas)
}

// TestCutOff has servers end the chains of a session that is over, before this mount hears of it
// and after. They are not avoided for that.
func TestCutOff(t *testing.T) { harness.RunInVirtualTime(t, testCutOff) }

func testCutOff(t *testing.T) {
	p := picky{chunktest.New(t.Errorf), make(chan []string, 10)}
	w := chunkio.NewWriter(chunkio.Config{Master: p, Servers: chunktest.Data{Cluster: p.Cluster}, Commits: p,
		Keys: p.Keys})
	defer w.Close()
	heard, cut, done := false, 0, make(chan error, 1)
	p.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op != chunktest.OpSync || cut == 2 {
			return nil
		}
		if cut++; cut == 2 {
			w.RetireChunks()
			heard = true
		}
		return &lcfs.Error{Op: "write", Kind: lcfs.Unavailable, Server: lcfs.ServerID(fmt.Sprint("server-", cut))}
	}
	w.Write(newJob(1, 0, 2<<20, done))
	if err := <-done; err != nil || !heard {
		t.Fatal(err, heard)
	}
	for _, want := range [][]string{nil, {"server-1"}, nil} {
		if got := <-p.avoided; !slices.Equal(got, want) {
			t.Errorf("a chunk avoids %q, want %q", got, want)
		}
	}
}

// TestOldChunks closes chunks that nobody uses, and those whose capabilities end soon.
func TestOldChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		closed := func(after time.Duration, writes bool, want int) {
			t.Helper()
			for end := time.Now().Add(after); time.Now().Before(end); time.Sleep(time.Minute) {
				if writes {
					w.Write(newJob(1, 0, 10, done))
					if err := <-done; err != nil {
						t.Fatal(err)
					}
				}
				w.SyncRedo()
			}
			synctest.Wait()
			if n := c.Count(); n.Closed != want {
				t.Errorf("after %v: %+v, want %d closed", after, n, want)
			}
		}
		closed(30*time.Minute, true, 0)
		closed(30*time.Minute, true, 1)
		closed(5*time.Minute, false, 2)
	})
}

// TestSyncRedo has small data committed at once, and synced by the replicas when SyncRedo says so.
func TestSyncRedo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		for i := range 3 {
			j := newJob(1, int64(i)*10, 10, done)
			j.Wait = true
			w.Write(j)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if n := c.Count(); n.Commits != 3 || n.Redo != 3 || n.Synced != 0 {
			t.Errorf("%+v", n)
		}
		for range 2 {
			w.SyncRedo()
			time.Sleep(100 * time.Millisecond)
			if n := c.Count(); n.Commits != 4 || n.Synced != 1 {
				t.Errorf("%+v", n)
			}
		}
		for i := range 2 {
			j := newJob(2, int64(i)*10, 10, done)
			j.Wait = true
			w.Write(j)
			<-done
			w.SyncRedo()
			synctest.Wait()
		}
		if n := c.Count(); n.Commits != 6 || n.Synced != 2 {
			t.Errorf("the next commit of a busy chunk must report the sync: %+v", n)
		}
	})
}

// counting counts the commits that were sent by the goroutine which waits for them.
type counting struct {
	*chunktest.Cluster
	attended atomic.Int32
}

func (c *counting) Start(ctx context.Context, updates []chunkio.FileUpdate, chunks []meta.ChunkCommit,
	done func(error)) (send func(bool)) {
	return func(attend bool) {
		if attend {
			c.attended.Add(1)
			done(c.Commit(ctx, updates, chunks))
		} else {
			go func() { done(c.Commit(ctx, updates, chunks)) }()
		}
	}
}

// TestAttend has whoever waits for little data send the commit himself, and leave to the chunk's
// goroutine what may take long.
func TestAttend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &counting{Cluster: chunktest.New(t.Errorf)}
		w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c.Cluster}, Commits: c,
			Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		for i, try := range []struct {
			size int
			self bool
		}{{10, false}, {10, true}, {lcfs.MaxRedoCommand, false}, {5000, true}} {
			// the first opens the chunk
			j := newJob(1, int64(i)*lcfs.MaxRedoCommand, try.size, done)
			j.Wait, j.Attend = true, true
			before := c.attended.Load()
			w.Write(j)
			w.Attend()
			if try.self && (c.attended.Load() != before+1 || len(done) == 0) {
				t.Errorf("commit %d waits for another goroutine", i)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
	})
}

// TestAgain has a stream's data, which nobody hurries again, committed after its chunk has failed.
func TestAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := chunktest.New(t.Errorf)
		failed := false
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op != chunktest.OpSync || failed {
				return nil
			}
			failed = true
			return lcfs.IO
		}
		w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: c, Keys: c.Keys})
		defer w.Close()
		done := make(chan error, 1)
		j := newJob(1, 0, 2<<20, done)
		j.Later = true
		w.Write(j)
		synctest.Wait()
		if len(done) > 0 {
			t.Error("committed before anybody asked for it")
		}
		w.CommitSoon()
		if err := <-done; err != nil || !failed {
			t.Error(err, failed)
		}
	})
}
