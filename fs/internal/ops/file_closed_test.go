package ops_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// closer is a mount that works alone. After each commit that the masters apply, it checks that no
// name has overtaken the bytes of a file that was closed before.
type closer struct {
	*mount
	t *testing.T
	w *world

	isDown  atomic.Bool  // the chunkservers take no bytes
	isFull  atomic.Bool  // the masters open no chunk
	commits atomic.Int64 // that the masters have applied

	mu        sync.Mutex
	refuse    func(*meta.Commit) lcfs.Kind
	closes    []fileSize         // in order
	follows   map[lcfs.Ino]int   // a new inode follows closes[:n]
	sizes     map[lcfs.Ino]int64 // at the masters
	named     map[lcfs.Ino]bool  // likewise
	overtakes int
	content   map[lcfs.Ino][]byte
}

type fileSize struct {
	ino  lcfs.Ino
	size int64
}

func newCloser(t *testing.T) *closer {
	w := newWorld(t).withData(t)
	c := &closer{t: t, w: w, follows: map[lcfs.Ino]int{}, sizes: map[lcfs.Ino]int64{}, named: map[lcfs.Ino]bool{},
		content: map[lcfs.Ino][]byte{}}
	w.cluster.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		switch {
		case op == chunktest.OpOpen && c.isFull.Load():
			return lcfs.E("open chunk", lcfs.NoSpace, nil)
		case op == chunktest.OpDial && c.isDown.Load():
			return lcfs.E("dial", lcfs.Unavailable, nil)
		}
		return nil
	}
	takeChunks := w.Refuse
	w.Refuse = func(commit *meta.Commit) lcfs.Kind {
		c.mu.Lock()
		defer c.mu.Unlock()
		var kind lcfs.Kind
		if c.refuse != nil {
			kind = c.refuse(commit)
		}
		if kind == 0 {
			kind = takeChunks(commit)
		}
		if kind == 0 {
			c.noteCommit(commit)
		}
		return kind
	}
	c.mount = w.mount(t, false)
	c.grantVolumeLease()
	return c
}

func (c *closer) noteCommit(commit *meta.Commit) {
	c.commits.Add(1)
	for _, n := range commit.Inodes {
		c.sizes[n.Ino] = n.Size
	}
	last := 0
	for _, d := range commit.Dentries {
		c.named[d.Ino], last = true, max(last, c.follows[d.Ino])
	}
	for _, f := range c.closes[:last] {
		if c.sizes[f.ino] < f.size {
			c.overtakes++
		}
	}
}

// newFile creates an empty file.
func (c *closer) newFile(name string) lcfs.Ino {
	c.mu.Lock()
	closes := len(c.closes)
	c.mu.Unlock()
	ino := c.create(c.t, root, name, meta.TypeFile|0o644)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follows[ino] = closes
	return ino
}

// extend appends bytes to a file and closes it. With header, it then rewrites the first byte.
func (c *closer) extend(ino lcfs.Ino, size int, header bool) {
	c.mu.Lock()
	old := c.content[ino]
	c.mu.Unlock()
	added := bytes.Repeat([]byte{byte(1 + len(old)%251)}, size)
	f, all := c.openFile(c.t, ino), append(old, added...)
	for off := 0; off < size; off += 1 << 20 {
		must(c.t, c.Write(bg, f, int64(len(old)+off), added[off:min(size, off+1<<20)]))
	}
	if header {
		all[0]++
		must(c.t, c.Write(bg, f, 0, all[:1]))
	}
	c.Release(ino)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.content[ino], c.closes = all, append(c.closes, fileSize{ino, int64(len(all))})
}

func (c *closer) save(name string, size int) lcfs.Ino {
	ino := c.newFile(name)
	c.extend(ino, size, false)
	return ino
}

func (c *closer) isNamed(ino lcfs.Ino) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.named[ino]
}

func (c *closer) setRefusal(refuse func(*meta.Commit) lcfs.Kind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refuse = refuse
}

// checkOrderAndContent wants no overtaking, no loss, and the right bytes on another mount.
func (c *closer) checkOrderAndContent() {
	c.t.Helper()
	c.checkContent()
	if c.overtakes > 0 {
		c.t.Errorf("names have overtaken closed files %d times", c.overtakes)
	}
}

func (c *closer) checkContent() {
	c.t.Helper()
	must(c.t, c.SyncAll(bg))
	other := c.w.mount(c.t, false)
	for ino, want := range c.content {
		got := other.readPart(c.t, other.openFile(c.t, ino), 0, len(want)+1)
		if !bytes.Equal(got, want) {
			c.t.Errorf("inode %d has %d bytes, want %d, or they differ", ino, len(got), len(want))
		}
	}
}

func TestNamesFollowClosedFiles(t *testing.T) {
	for name, save := range map[string]func(*closer){
		"small":            func(c *closer) { c.save("f", 100) },
		"own chunk":        func(c *closer) { c.save("f", 6<<20); c.save("g", 10) },
		"too many extents": func(c *closer) { c.save("f", 20<<20) },
		"header rewritten": func(c *closer) { c.extend(c.newFile("f"), 5<<20, true) },
		"old file": func(c *closer) {
			ino := c.save("f", 100_000)
			must(c.t, c.SyncAll(bg))
			c.extend(ino, 10, true)
		},
		"outgrows its batch": func(c *closer) {
			ino := c.save("f", 10)
			c.newFile("between")
			c.extend(ino, 1<<20, true)
		},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			c := newCloser(t)
			save(c)
			done := c.newFile("done")
			time.Sleep(500 * time.Millisecond)
			if !c.isNamed(done) {
				t.Error("the name has not left within half a second")
			}
			c.checkOrderAndContent()
		}))
	}
}

func TestClosedFileLeavesSoon(t *testing.T) { harness.RunInVirtualTime(t, testClosedFileLeavesSoon) }

func testClosedFileLeavesSoon(t *testing.T) {
	c := newCloser(t)
	ino := c.save("f", 100)
	time.Sleep(499 * time.Millisecond)
	if left := c.data.PendingBytes(ino); left > 0 {
		t.Errorf("%d bytes are unsent half a second after the close", left)
	}
}

// TestClosedFilesShareCommits saves many files, and appends to a log between them.
func TestClosedFilesShareCommits(t *testing.T) {
	harness.RunInVirtualTime(t, testClosedFilesShareCommits)
}

func testClosedFilesShareCommits(t *testing.T) {
	const files = 2000
	c := newCloser(t)
	log := c.newFile("log")
	for i := range files {
		c.save(fmt.Sprint(i), 1000)
		c.extend(log, 10, false)
	}
	c.checkOrderAndContent()
	if commits := c.commits.Load(); commits > files/50 {
		t.Errorf("%d commits for %d files", commits, files)
	}
}

// TestRefusedCargo has the masters refuse a batch because of the bytes that it carries. No change
// may be lost with them.
func TestRefusedCargo(t *testing.T) {
	for name, refusal := range map[string]struct {
		kind       lcfs.Kind
		times      int
		keepsOrder bool
	}{
		"chunk is closed": {lcfs.ChunkClosed, 1, true},
		"no more redo":    {lcfs.Limit, 1, true},
		"chunk is erased": {lcfs.ChunkClosed, 2, true},
		"quota":           {lcfs.Quota, 2, false},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			c := newCloser(t)
			old := c.save("old", 100_000)
			must(t, c.SyncAll(bg))
			left := refusal.times
			c.setRefusal(func(commit *meta.Commit) lcfs.Kind {
				if left == 0 || len(commit.Dentries) == 0 || len(commit.Extents) == 0 {
					return 0
				}
				left--
				return refusal.kind
			})
			c.extend(old, 100, true)
			c.save("new", 100)
			done := c.newFile("done")
			if refusal.keepsOrder {
				c.checkOrderAndContent()
			} else {
				c.checkContent()
			}
			if !c.isNamed(done) || left > 0 {
				t.Errorf("the last name exists: %v; %d refusals are left", c.isNamed(done), left)
			}
		}))
	}
}

// TestNamesWaitForChunkservers checks which changes leave while the chunkservers take no bytes.
func TestNamesWaitForChunkservers(t *testing.T) {
	for name, test := range map[string]struct {
		then  func(*closer)
		after time.Duration // the name leaves; 0: never
	}{
		"outage":  {func(*closer) {}, 0},
		"removed": {func(c *closer) { must(c.t, c.Unlink(bg, root, "f")); clear(c.content) }, time.Second},
		"full":    {func(c *closer) { c.isFull.Store(true); clear(c.content) }, 2 * time.Second},
		"recall": {func(c *closer) {
			c.names.Recall([]lcfs.Ino{lcfs.WholeVolume}, func(_, _ []lcfs.Ino) {})
			time.Sleep(9 * time.Second)
			if c.commits.Load() > 0 {
				c.t.Error("a recall has sent the names before 10 s")
			}
		}, 2 * time.Second},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			c := newCloser(t)
			c.isDown.Store(true)
			c.save("f", 1<<20)
			done := c.newFile("done")
			time.Sleep(time.Minute)
			test.then(c)
			time.Sleep(test.after)
			if want := test.after > 0; c.isNamed(done) != want {
				t.Errorf("the name has left: %v, want %v", !want, want)
			}
			if c.isDown.Store(false); len(c.content) > 0 {
				c.checkContent()
			}
		}))
	}
}

// TestIdleMountLearnsOfFullDisks has other programs fill the disks. Bytes that wait for room hold
// no marker back, so close must fail.
func TestIdleMountLearnsOfFullDisks(t *testing.T) {
	harness.RunInVirtualTime(t, testIdleMountLearnsOfFullDisks)
}

func testIdleMountLearnsOfFullDisks(t *testing.T) {
	c := newCloser(t)
	time.Sleep(time.Minute)
	c.isFull.Store(true)
	c.w.isFull.Store(true)
	time.Sleep(6 * time.Second)
	f := c.openFile(t, c.newFile("result"))
	if f.Quiet {
		t.Error("the kernel may skip the flush at close")
	}
	must(t, c.Write(bg, f, 0, []byte("result")))
	wantKind(t, "close", c.FlushFile(bg, f), lcfs.NoSpace)
}

// TestRemovalWaitsForNoBytes removes a file that is too large for a batch, in an outage.
func TestRemovalWaitsForNoBytes(t *testing.T) {
	harness.RunInVirtualTime(t, testRemovalWaitsForNoBytes)
}

func testRemovalWaitsForNoBytes(t *testing.T) {
	c := newCloser(t)
	f := c.openFile(t, c.newFile("scattered"))
	c.isDown.Store(true)
	for i := range int64(1000) {
		must(t, c.Write(bg, f, 2*i, []byte("x")))
	}
	c.Release(f.Ino)
	ctx, cancel := context.WithTimeout(bg, time.Minute)
	defer cancel()
	must(t, c.Unlink(ctx, root, "scattered"))
	must(t, c.names.Flush(ctx))
}

// TestCloseWhileCargoLeaves writes and closes a carried file again while its batch is in flight.
func TestCloseWhileCargoLeaves(t *testing.T) { harness.RunInVirtualTime(t, testCloseWhileCargoLeaves) }

func testCloseWhileCargoLeaves(t *testing.T) {
	c := newCloser(t)
	c.save("first", 1) // opens the chunk
	must(t, c.SyncAll(bg))
	ino := c.newFile("f")
	c.write(t, ino, 0, "old")
	c.save("g", 1)
	must(t, setSize(c.mount, ino, 0))
	c.conn.Hold()
	time.Sleep(time.Second)
	c.extend(ino, 3, false)
	time.AfterFunc(10*time.Millisecond, func() { c.isDown.Store(true); c.w.cluster.CloseAll() })
	time.AfterFunc(5*time.Millisecond, c.conn.Resume)
	c.newFile("done")
	time.Sleep(time.Second)
	c.isDown.Store(false)
	c.checkOrderAndContent()
}

// TestSessionEndsWithCargo loses the names with the bytes, and saves both.
func TestSessionEndsWithCargo(t *testing.T) { harness.RunInVirtualTime(t, testSessionEndsWithCargo) }

func testSessionEndsWithCargo(t *testing.T) {
	c := newCloser(t)
	c.isDown.Store(true)
	c.write(t, c.newFile("f"), 0, "result")
	done := c.newFile("done")
	flushed := make(chan error)
	go func() { flushed <- c.names.Flush(bg) }()
	time.Sleep(time.Minute)
	c.endSession()
	wantKind(t, "a flush that has waited", <-flushed, lcfs.Fenced)
	c.isDown.Store(false)
	must(t, c.keeper.Save(bg))
	if files, _ := c.w.readLostFound(t); c.isNamed(done) || files["f"] != "100644 0 result" || len(files) != 2 {
		t.Errorf("the marker exists: %v; lost+found has %q", c.isNamed(done), files)
	}
}

// TestClosedFilesAtRandom lets several programs save, extend and sync files, while the masters
// close their chunks.
func TestClosedFilesAtRandom(t *testing.T) {
	c := newCloser(t)
	var programs sync.WaitGroup
	for p := range 4 {
		rnd := rand.New(rand.NewPCG(harness.Seed(t), uint64(p)))
		programs.Go(func() {
			files := []lcfs.Ino{c.save(fmt.Sprint("first", p), 1)}
			for i := range 300 {
				size, ino := 1+rnd.IntN(1<<rnd.IntN(19)), files[rnd.IntN(len(files))]
				switch do := rnd.IntN(40); {
				case do == 0:
					c.w.cluster.CloseAll()
				case do == 1:
					must(t, c.Fsync(bg, ino))
				case do == 2:
					c.extend(ino, 3<<20, rnd.IntN(2) == 0)
				case do < 12:
					c.extend(ino, size, rnd.IntN(4) == 0)
				default:
					files = append(files, c.save(fmt.Sprint(p, "-", i), size))
				}
			}
		})
	}
	programs.Wait()
	c.checkOrderAndContent()
}

// TestRenameShowsBytes renames a file that is still open, without a write lease.
func TestRenameShowsBytes(t *testing.T) {
	for name, rename := range map[string]func(*testing.T, *mount) error{
		"new name": func(_ *testing.T, m *mount) error { return m.Rename(bg, root, "draft", root, "final", 0) },
		"over a file": func(t *testing.T, m *mount) error {
			m.create(t, root, "final", meta.TypeFile|0o644)
			return m.Rename(bg, root, "draft", root, "final", 0)
		},
		"other side of an exchange": func(t *testing.T, m *mount) error {
			m.create(t, root, "final", meta.TypeDir|0o755)
			return m.Rename(bg, root, "final", root, "draft", ops.RenameExchange)
		},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			m, other := w.mount(t, false), w.mount(t, false)
			ino := m.create(t, root, "draft", meta.TypeFile|0o644)
			must(t, m.Write(bg, m.openFile(t, ino), 0, []byte("result")))
			must(t, rename(t, m))
			if a, err := other.Lookup(bg, root, "final"); err != nil || a.Size != 6 {
				t.Errorf("another mount sees %d bytes: %v", a.Size, err)
			}
		}))
	}
}

// TestLockGuardsOtherFiles checks which files a release commits, without a write lease.
func TestLockGuardsOtherFiles(t *testing.T) {
	for name, release := range map[string]func(*mount, locks.Lock) error{
		"unlock": func(m *mount, l locks.Lock) error { return m.Unlock(bg, l) },
		"close":  func(m *mount, l locks.Lock) error { return m.DropLocks(bg, l.Ino, l.ID) },
		"downgrade": func(m *mount, l locks.Lock) error {
			l.Write = false
			return m.Lock(bg, l, false)
		},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			w.locker = &countingLocker{table: locks.New()}
			m := w.mount(t, false)
			open := func(name string) ops.File { return m.openFile(t, m.create(t, root, name, meta.TypeFile|0o644)) }
			lock, table, earlier := open("table.lock"), open("table"), open("earlier")
			must(t, m.Write(bg, earlier, 0, []byte("before the lock")))
			l := locks.Lock{Ino: lock.Ino, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: locks.End}, Write: true}
			must(t, m.Lock(bg, l, false))
			must(t, m.Write(bg, table, 0, []byte("record")))
			must(t, release(m, l))
			if left := m.data.PendingBytes(table.Ino); left > 0 {
				t.Errorf("%d bytes that were written under the lock are unsent", left)
			}
			if m.data.PendingBytes(earlier.Ino) == 0 {
				t.Error("the release has committed a file that was written before the lock")
			}
		}))
	}
}
