package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKind(t testing.TB, what string, err error, kind lcfs.Kind) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Errorf("%s: got %v, want kind %v", what, err, kind)
	}
}

type harness struct {
	*Store
	t      testing.TB
	cfg    Config
	faults *fault.Set
}

func newStore(t testing.TB, dirs ...string) *harness {
	if len(dirs) == 0 {
		dirs = []string{t.TempDir()}
	}
	h := &harness{t: t, faults: new(fault.Set)}
	h.cfg = Config{Owner: Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}, Disks: dirs, Fault: h.faults,
		TrashLife: time.Hour}
	for _, dir := range dirs {
		check(t, Format(dir, h.cfg.Owner))
	}
	h.start()
	t.Cleanup(func() {
		if h.Store != nil { // else it could not be opened again
			h.Store.Close()
		}
	})
	return h
}

func (h *harness) restart() {
	h.t.Helper()
	h.Store.Close()
	h.start()
}

func (h *harness) Damaged() []Damage {
	return h.Store.Damaged(100, func(*Replica) bool { return false })
}

func (h *harness) start() {
	h.t.Helper()
	var err error
	h.Store, err = Open(h.cfg)
	check(h.t, err)
	h.All() // waits until everything is loaded
}

// chunk is what a writer knows of its chunk.
type chunk struct {
	seal.Header
	bytes []byte
}

func (h *harness) createReplica(id lcfs.ChunkID) (*chunk, *Replica) {
	h.t.Helper()
	c := &chunk{Header: seal.Header{Chunk: id, Suite: 1, Salt: lcfs.NewSalt()}}
	c.bytes = c.Header.Append(nil)
	r, err := h.Create([64]byte(c.bytes), 5, merkle.BLAKE3)
	check(h.t, err)
	return c, r
}

func (c *chunk) append(r *Replica, n int) error {
	p := make([]byte, n)
	src := rand.NewChaCha8([32]byte{byte(len(c.bytes)), byte(n)})
	_, _ = src.Read(p)
	off := uint32(len(c.bytes))
	c.bytes = append(c.bytes, p...)
	if _, err := r.Reserve(off, p); err != nil {
		return err
	}
	return r.Append(off, p)
}

func (c *chunk) root(n int) lcfs.Hash {
	t := merkle.NewTree(merkle.BLAKE3)
	t.Write(c.bytes[:n])
	return t.Root()
}

func (c *chunk) finalOrder(n, redoFrom int) Final {
	f := Final{Chunk: c.Chunk, Salt: c.Salt, Epoch: 5, Length: uint32(n), Root: c.root(n)}
	if redoFrom < n {
		f.RedoOff, f.Redo = uint32(redoFrom), c.bytes[redoFrom:n]
	}
	return f
}

func (c *chunk) checkStored(t testing.TB, s *Store, n int) {
	t.Helper()
	r, err := s.Get(c.Chunk)
	check(t, err)
	got := make([]byte, n)
	check(t, r.ReadAt(got, 0))
	if !bytes.Equal(got, c.bytes[:n]) {
		t.Error("other bytes than were written")
	}
}

func TestAppendRules(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	c, r := h.createReplica(1)
	check(t, c.append(r, 200_000))
	tail := uint32(len(c.bytes))
	for _, more := range []int{0, 100_000} { // that Reserve has seen and Append has not
		root, err := r.Reserve(tail, make([]byte, more))
		check(t, err)
		if want := c.root(int(tail)); (root == want) != (more == 0) {
			t.Errorf("with %d bytes more the root is %s, without %s", more, root, want)
		}
		for _, n := range []uint32{tail, tail - 70_000, 2 * lcfs.LeafSize} {
			check(t, r.Verify(n, c.root(int(n))))
		}
		wantKind(t, "behind the end", r.Verify(tail+1, lcfs.Hash{}), lcfs.RangeInvalid)
	}
	check(t, r.Flush())
	if again, err := h.Create([64]byte(c.bytes), 5, merkle.BLAKE3); err == nil {
		t.Error("a chunk that has content was created again", again)
	}

	refused := func(what string, r *Replica, off uint32, kind lcfs.Kind) {
		t.Helper()
		_, err := r.Reserve(off, []byte{1})
		wantKind(t, what, err, kind)
	}
	refused("after an append that was given up", r, tail, lcfs.Conflict)
	for i, off := range []uint32{163, 165} {
		c, r := h.createReplica(lcfs.ChunkID(2 + i))
		check(t, c.append(r, 100))
		refused("an overlap or gap", r, off, lcfs.Conflict)
		refused("after that", r, 164, lcfs.ChunkClosed)
	}
	_, r4 := h.createReplica(4)
	wantKind(t, "another root", r4.Verify(64, lcfs.Hash{}), lcfs.Corrupt)
	refused("after another root", r4, 64, lcfs.ChunkClosed)
	c.checkStored(t, h.Store, len(c.bytes)) // frozen, not gone
}

func TestCreateAgain(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	c, r := h.createReplica(1)
	again, err := h.Create([64]byte(c.bytes), 5, merkle.BLAKE3)
	if err != nil || again != r {
		t.Errorf("got %v, %v", again, err)
	}
	_, err = h.Create([64]byte(c.bytes), 6, merkle.BLAKE3)
	wantKind(t, "later replica", err, lcfs.Exist)
}

// A replica is finalized from every state in which a restart may leave it, with redo that
// overlaps, follows or is all.
func TestFinalize(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		written, length, redo int
		restart               bool
		kind                  lcfs.Kind
	}{
		"as written":             {300_000, 300_000, 300_000, false, 0},
		"cut":                    {300_000, 100_001, 100_001, false, 0},
		"redo overlaps":          {300_000, 300_000, 250_000, false, 0},
		"redo follows":           {100_000, 130_000, 90_000, false, 0},
		"short":                  {100_000, 130_000, 110_000, false, lcfs.Corrupt},
		"restart":                {300_000, 200_000, 200_000, true, 0},
		"restart, redo follows":  {100_000, 130_000, 90_000, true, 0},
		"restart, short":         {100_000, 130_000, 110_000, true, lcfs.Corrupt},
		"nothing but the header": {64, 64, 64, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newStore(t)
			w, r := h.createReplica(1)
			check(t, w.append(r, c.written-64))
			if more := c.length - c.written; more > 0 {
				w.bytes = append(w.bytes, make([]byte, more)...)
			}
			if c.restart {
				h.restart()
			}
			f := w.finalOrder(c.length, c.redo)
			for range 2 { // it may be repeated
				err := h.Finalize(f)
				if c.kind != 0 {
					wantKind(t, "finalize", err, c.kind)
					return
				}
				check(t, err)
			}
			w.checkStored(t, h.Store, c.length)
			st, err := os.Stat(h.disks[0].chunkFile(1))
			if err != nil || st.Size() != int64(c.length) {
				t.Errorf("%d bytes on disk, %v", st.Size(), err)
			}
			h.restart()
			r, err = h.Get(1)
			check(t, err)
			if state, length, root := r.Status(); state != Good || length != f.Length || root != f.Root {
				t.Errorf("after a restart: %d %d %s", state, length, root)
			}
			_, _, noted, err := r.NotedLeaves()
			check(t, err)
			_, _, anew, err := r.Leaves()
			if err != nil || merkle.RootOf(merkle.BLAKE3, noted) != f.Root ||
				merkle.RootOf(merkle.BLAKE3, anew) != f.Root {
				t.Errorf("leaves do not make the root, %v", err)
			}
			f.Length--
			wantKind(t, "another length", h.Finalize(f), lcfs.Corrupt)
		})
	}
}

func TestFinalizeRefuses(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	w, r := h.createReplica(1)
	check(t, w.append(r, 1000))
	f := w.finalOrder(1064, 1064)
	f.Root[0]++
	wantKind(t, "another root", h.Finalize(f), lcfs.Corrupt)
	f = w.finalOrder(1064, 1064)
	f.Epoch++
	wantKind(t, "another replica", h.Finalize(f), lcfs.NotFound)
	f.Epoch, f.RedoOff, f.Redo = 5, ^uint32(0), []byte{1}
	wantKind(t, "redo out of range", h.Finalize(f), lcfs.Invalid)
	check(t, h.Finalize(w.finalOrder(1064, 1064)))
}

// TestShare gives a replica's file away: nobody can write with that, or keep its space once the
// trash is emptied.
func TestShare(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	w, r := h.createReplica(1)
	check(t, w.append(r, 1000))
	f, err := r.Share()
	check(t, err)
	defer f.Close()
	if _, err := f.WriteAt([]byte{1}, 0); !errors.Is(err, unix.EBADF) {
		t.Errorf("it can be written to: %v", err)
	}
	got := make([]byte, len(w.bytes))
	if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, w.bytes) {
		t.Errorf("it has other bytes, or none: %v", err)
	}
	check(t, h.Erase(1, w.Salt, 5))
	h.emptyTrashOf(t.Context(), h.disks[0], 0)
	if st, err := f.Stat(); err != nil || st.Size() != 0 {
		t.Errorf("%d bytes take space after the replica was erased: %v", st.Size(), err)
	}
}

func TestErase(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	w, r := h.createReplica(1)
	check(t, w.append(r, 1000))
	check(t, h.Erase(1, w.Salt, 4)) // an earlier replica, long gone
	check(t, h.Erase(1, lcfs.Salt{}, 5))
	w.checkStored(t, h.Store, 1064)
	check(t, h.Erase(1, w.Salt, 5))
	_, err := h.Get(1)
	wantKind(t, "erased", err, lcfs.NotFound)
	wantKind(t, "append after erase", w.append(r, 1), lcfs.ChunkClosed)
	wantKind(t, "read after erase", r.ReadAt(make([]byte, 1), 0), lcfs.RangeInvalid)
	check(t, h.Erase(1, w.Salt, 5))
	_, err = h.Create([64]byte(w.bytes), 5, merkle.BLAKE3)
	wantKind(t, "the order to make it, which comes late", err, lcfs.NotFound)
	if files, _ := os.ReadDir(h.disks[0].path("trash")); len(files) != 2 && !h.disks[0].isNearlyFull() {
		t.Errorf("%d files in the trash", len(files))
	}
	h.restart()
	if len(h.All()) != 0 {
		t.Error("it came back")
	}
	h.emptyTrashOf(t.Context(), h.disks[0], 0)
	if files, _ := os.ReadDir(h.disks[0].path("trash")); len(files) != 0 {
		t.Errorf("%d files stay in the trash", len(files))
	}
}

func TestFailedSync(t *testing.T) {
	t.Parallel()
	h := newStore(t, t.TempDir(), t.TempDir())
	h.faults.Fail("store.sync", 1, nil)
	c, r := h.createReplica(1)
	check(t, c.append(r, 100))
	wantKind(t, "sync", r.Flush(), lcfs.IO)
	wantKind(t, "sync again", r.Flush(), lcfs.IO)
	wantKind(t, "append", c.append(r, 1), lcfs.IO)
	wantKind(t, "finalize", h.Finalize(c.finalOrder(164, 164)), lcfs.IO)
	c.checkStored(t, h.Store, 164)
	for range 2 {
		if u := h.Usage(); len(u.Sick) != 1 {
			t.Errorf("%d failed disks", len(u.Sick))
		}
		for id := range lcfs.ChunkID(4) { // all on the other disk
			c, r := h.createReplica(id + 10)
			check(t, c.append(r, 100))
			check(t, r.Flush())
			check(t, h.Erase(c.Chunk, c.Salt, 5))
		}
		h.restart() // it stays failed
	}
}

// TestFailedSyncBesideAnother: the kernel tells only one of two syncs that it has lost bytes of
// both.
func TestFailedSyncBesideAnother(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	c, r := h.createReplica(1)
	check(t, c.append(r, 100))
	reached, release := h.faults.Block("store.sync", 1)
	h.faults.Fail("store.sync", 1, nil)
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- r.Flush() }()
	<-reached
	go func() { second <- r.Flush() }()
	select {
	case err := <-second:
		t.Errorf("ended before it was known how the first does: %v", err)
	case <-time.After(50 * time.Millisecond):
		defer func() { wantKind(t, "second sync", <-second, lcfs.IO) }()
	}
	release()
	wantKind(t, "first sync", <-first, lcfs.IO)
}

// TestVanishedDisk takes a disk's directory away, while its files are open, and puts another in its
// place.
func TestVanishedDisk(t *testing.T) {
	t.Parallel()
	h := newStore(t, t.TempDir(), t.TempDir())
	d := h.disks[0]
	check(t, d.checkPresent())
	check(t, os.Rename(d.dir, d.dir+"-gone"))
	if err := d.checkPresent(); err == nil {
		t.Error("a directory that is not there is not missed")
	}
	check(t, os.Mkdir(d.dir, 0o755))
	check(t, os.WriteFile(d.path("lock"), nil, 0o600))
	wantKind(t, "another directory", d.checkPresent(), lcfs.NotFound)
	check(t, os.RemoveAll(d.dir))
	check(t, os.Rename(d.dir+"-gone", d.dir))
	check(t, d.checkPresent())
}

// The remains of a chunk whose creation crashed go into quarantine, unless they may hold bytes that
// a repair needs.
func TestHalfMadeFiles(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	for id := range lcfs.ChunkID(5) {
		c, r := h.createReplica(id + 1)
		check(t, c.append(r, 100))
	}
	d := h.disks[0]
	check(t, os.Remove(d.leavesFile(1)))
	check(t, os.Remove(d.chunkFile(2)))
	check(t, os.Truncate(d.leavesFile(3), 10))
	check(t, os.Truncate(d.chunkFile(4), 0))
	check(t, os.WriteFile(d.path("tmp", "x"), nil, 0o600))
	h.restart()
	for id, epoch := range map[lcfs.ChunkID]lcfs.Epoch{1: 0, 3: 0, 5: 5} {
		if r, err := h.Get(id); err != nil || r.Epoch != epoch || r.Length() != 100+lcfs.ChunkHeaderSize {
			t.Errorf("chunk %d: %+v, %v", id, r, err)
		}
	}
	files, err := os.ReadDir(h.disks[0].path("quarantine"))
	if err != nil || len(files) != 3 || len(h.All()) != 3 {
		t.Errorf("%d files in quarantine, %v", len(files), err)
	}
}

func TestFullDisk(t *testing.T) {
	dir := smallDisk(t)
	h := newStore(t, dir)
	var chunks []*chunk
	var err error
	for id := lcfs.ChunkID(1); err == nil; id++ {
		var r *Replica
		c := &chunk{Header: seal.Header{Chunk: id, Salt: lcfs.NewSalt()}}
		c.bytes = c.Header.Append(nil)
		if r, err = h.Create([64]byte(c.bytes), 5, merkle.BLAKE3); err != nil {
			break
		}
		chunks = append(chunks, c)
		for err == nil && len(c.bytes) < 4<<20 {
			err = c.append(r, 100_000)
		}
		if err != nil {
			c.bytes = c.bytes[:len(c.bytes)-100_000] // refused as a whole
			check(t, r.Verify(uint32(len(c.bytes)), c.root(len(c.bytes))))
			check(t, r.Flush())
		}
	}
	wantKind(t, "write", err, lcfs.NoSpace)
	for _, c := range chunks {
		check(t, h.Finalize(c.finalOrder(len(c.bytes), len(c.bytes))))
		c.checkStored(t, h.Store, len(c.bytes))
	}
	check(t, h.Erase(chunks[0].Chunk, chunks[0].Salt, 5))
	check(t, h.Erase(chunks[1].Chunk, chunks[1].Salt, 5))
	c, r := h.createReplica(1000) // what was erased makes room, however young
	check(t, c.append(r, 2<<20))
}

// smallDisk mounts a tmpfs of 32 MiB.
func smallDisk(t *testing.T) string { return diskOfSize(t, "32m") }

func diskOfSize(t *testing.T, size string) string {
	dir := t.TempDir()
	if os.Getuid() != 0 {
		t.Skip("needs root to mount a small disk")
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("cannot mount a small disk: ", err)
		}
		t.Skip("cannot mount a small disk: ", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestOwner(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	dir := h.cfg.Disks[0]
	_, err := Open(h.cfg)
	wantKind(t, "second process", err, lcfs.Busy)
	other := h.cfg.Owner
	other.CID[0]++
	_, err = Check(dir, other)
	wantKind(t, "another cluster", err, lcfs.Exist)
	check(t, os.WriteFile(filepath.Join(dir, VersionFile), []byte("lcfs chunkserver 3\n"), 0o600))
	wantKind(t, "newer format", Format(dir, h.cfg.Owner), lcfs.VersionMismatch)
	foreign := t.TempDir()
	check(t, os.WriteFile(filepath.Join(foreign, "letter.txt"), nil, 0o600))
	wantKind(t, "other files", Format(foreign, h.cfg.Owner), lcfs.Exist)
	empty := h.cfg
	empty.Disks = []string{t.TempDir()}
	_, err = Open(empty)
	wantKind(t, "empty directory", err, lcfs.NotFound)
}

// The process is killed at each point of creating, syncing and finalizing. All bytes that had a
// receipt are there afterwards.
func TestKilled(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv("LCFS_TEST_KILLED"); dir != "" {
		set, err := fault.Parse(os.Getenv("LCFS_TEST_FAULT"))
		check(t, err)
		s, err := Open(Config{Owner: Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}, Disks: []string{dir}, Fault: set})
		check(t, err)
		h := &harness{Store: s, t: t}
		for id := lcfs.ChunkID(1); id < 4; id++ {
			c, r := h.createReplica(id)
			check(t, c.append(r, 100_000))
			check(t, r.Flush())
			// the receipt
			check(t, os.WriteFile(filepath.Join(dir, "..", c.Chunk.String()), c.bytes, 0o600))
			check(t, h.Finalize(c.finalOrder(len(c.bytes), len(c.bytes))))
		}
		return
	}
	for _, at := range []string{"store.create=kill@2", "store.sync=kill@1", "store.sync=kill@2", "store.sync=kill@5",
		"store.finalize=kill@2"} {
		dir := filepath.Join(t.TempDir(), "disk")
		o := Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}
		check(t, Format(dir, o))
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKilled$")
		cmd.Env = append(os.Environ(), "LCFS_TEST_KILLED="+dir, "LCFS_TEST_FAULT="+at)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(err.Error(), "killed") {
			t.Fatalf("%s: %v\n%s", at, err, out)
		}
		s, err := Open(Config{Owner: o, Disks: []string{dir}})
		check(t, err)
		receipts, err := filepath.Glob(filepath.Join(dir, "..", "0*"))
		check(t, err)
		for _, path := range receipts {
			b, err := os.ReadFile(path)
			check(t, err)
			head, err := seal.ParseHeader(b)
			check(t, err)
			c := &chunk{Header: head, bytes: b}
			check(t, s.Finalize(c.finalOrder(len(b), len(b))))
			c.checkStored(t, s, len(b))
		}
		s.Close()
	}
}

func TestManyFiles(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	h.maxOpen = 10
	var chunks []*chunk
	for id := range lcfs.ChunkID(30) {
		c := &chunk{Header: seal.Header{Chunk: id + 1, Salt: lcfs.NewSalt()}}
		c.bytes = c.Header.Append(nil)
		leaves := []lcfs.Hash{merkle.LeafHash(merkle.BLAKE3, c.bytes)}
		cp, err := h.BeginCopy(Target{Header: [64]byte(c.bytes), Epoch: 5, Tree: merkle.BLAKE3, Length: 64,
			Root: c.root(64), Leaves: leaves})
		check(t, err)
		if id == 0 {
			wantKind(t, "wrong leaf", cp.Write(0, make([]byte, 64)), lcfs.Corrupt)
		}
		check(t, cp.Write(0, c.bytes))
		check(t, cp.Finish())
		chunks = append(chunks, c)
	}
	if len(h.open) > h.maxOpen {
		t.Errorf("%d files are open", len(h.open))
	}
	for _, c := range chunks {
		c.checkStored(t, h.Store, 64)
	}
}

func FuzzLeaves(f *testing.F) {
	head := leavesHead{Tree: merkle.BLAKE3, State: Writing, Epoch: 3}
	f.Add(head.appendTo(nil))
	leaves := []lcfs.Hash{{1}, {2}}
	head = leavesHead{Tree: merkle.SHA256, State: Good, Epoch: 3, Length: lcfs.LeafSize + 1,
		Root: merkle.RootOf(merkle.SHA256, leaves)}
	f.Add(appendLeaves(head.appendTo(nil), leaves))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, leaves, err := parseLeaves(b)
		if err == nil && !bytes.Equal(appendLeaves(h.appendTo(nil), leaves), b) {
			t.Errorf("%+v is written otherwise than it was read", h)
		}
	})
}
