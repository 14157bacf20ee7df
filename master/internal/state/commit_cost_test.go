package state

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// costlyCommits prepare many rows, and return a commit of n changes that could each pass them all.
var costlyCommits = map[string]func(r *costRig, many, n int) *meta.Commit{
	"extents behind deleted ones": func(r *costRig, many, n int) *meta.Commit {
		c := r.newCommit(r.makeDeletedExtents(many))
		for i := range n {
			r.addExtent(c, many+n-i)
		}
		return c
	},
	"directories before deleted extents": func(r *costRig, many, n int) *meta.Commit {
		r.makeDeletedExtents(many)
		c := r.newCommit()
		for range n {
			r.addInode(c, meta.TypeDir) // it has no name, so it must be empty
		}
		return c
	},
	"receipts behind deleted redo": func(r *costRig, many, n int) *meta.Commit {
		r.commitInParts(many, func(c *meta.Commit, _ int) { r.growChunk(c, 1) })
		r.flush()
		c, replica := r.newCommit(), r.chunk.Replicas[0]
		receipt := (&pki.Receipt{Server: replica.Server, Epoch: replica.Epoch}).Append(nil)
		for i := range n {
			c.Chunks = append(c.Chunks, meta.ChunkCommit{Chunk: r.chunk.ID, Old: r.chunk.Length,
				Length: r.chunk.Length, Synced: r.chunk.Length - uint32(n-i), Receipts: [][]byte{receipt}})
		}
		return c
	},
	"moves among projects": func(r *costRig, many, n int) *meta.Commit {
		var names []meta.Dentry
		r.commitInParts(min(many, lcfs.MaxProjects), func(c *meta.Commit, i int) {
			top := r.addInode(c, meta.TypeDir)
			top.Quota = r.do(&CreateProject{ID: lcfs.ProjectID(i + 1)}).First
			names = append(names, dentryOf(lcfs.RootIno, fmt.Sprint(i), top.Ino, meta.TypeDir))
			c.Dentries = append(c.Dentries, names[i])
		}, lcfs.RootIno)
		r.flush()
		to := names[n].Ino
		c := r.newCommit(lcfs.RootIno, to)
		for _, d := range names[:n] {
			top := r.newCommit(d.Ino).Inodes[0]
			top.Parent, top.ParentFID, top.Quota = to, fidOf(to), meta.Crossing
			c.Inodes, c.Removed = append(c.Inodes, top), append(c.Removed, d)
			c.Dentries = append(c.Dentries, dentryOf(to, string(d.Name), d.Ino, meta.TypeDir))
		}
		return c
	},
}

// TestCommitPassesRowsOnce counts the steps through the store.
func TestCommitPassesRowsOnce(t *testing.T) {
	const many, n = 500, 50
	for name, prepare := range costlyCommits {
		r := newCostRig(t)
		c := prepare(r, many, n)
		r.steps.Store(0)
		if r.commit(c); r.steps.Load() > 2*many {
			t.Errorf("%s: %d steps for %d changes and %d rows", name, r.steps.Load(), n, many)
		}
	}
}

func BenchmarkCostlyCommit(b *testing.B) {
	for name, prepare := range costlyCommits {
		b.Run(name, func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				r := newCostRig(b)
				c := prepare(r, 30_000, 800)
				b.StartTimer()
				r.commit(c)
			}
		})
	}
}

// costRig is a machine with one session and one chunk. It flushes only on request, so deleted rows
// stay in the overlay.
type costRig struct {
	t          testing.TB
	m          *Machine
	index, seq uint64
	next       lcfs.Ino
	chunk      Chunk
	steps      atomic.Int64
}

func newCostRig(t testing.TB) *costRig {
	r := &costRig{t: t, seq: 2}
	r.m, r.index = newFormattedMachine(t)
	r.m.writing.Lock()
	r.m.store = steppingStore{r.m.store, &r.steps}
	t.Cleanup(func() {
		r.m.writing.Unlock()
		r.m.Close()
	})
	r.apply(&RaiseClusterVersion{To: NewestVersion})
	for r.apply(&Sweep{}).More {
	}
	r.apply(&CreateToken{Token{Role: lcfs.RoleChunkserver, Expiry: 1 << 60}})
	r.apply(&Enrol{Server: Server{ID: "a", Role: lcfs.RoleChunkserver}})
	r.apply(&PutServer{Server{ID: "a", Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}})
	r.next = r.do(&NewRange{MaxRange}).First
	id := r.do(&OpenChunk{Servers: []lcfs.ServerID{"a"}}).Chunk
	r.m.View(func(v *View) { r.chunk, _ = v.Chunk(id) })
	r.commitInParts(1, func(c *meta.Commit, _ int) { r.growChunk(c, 1000) })
	return r
}

func (r *costRig) apply(cmd Command) *Result {
	r.index++
	result := applyTo(r.t, r.m, r.index, 1, cmd)
	if result.Kind != 0 {
		r.t.Fatal(result.Err())
	}
	return result
}

func (r *costRig) do(body Command) *Result {
	r.seq++
	return r.apply(&SessionCommand{SID: sidOf("A"), Seq: r.seq, Acked: r.seq - 1, Body: body})
}

func (r *costRig) flush() {
	r.m.writing.Unlock()
	defer r.m.writing.Lock()
	if err := r.m.flush(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *costRig) commit(c *meta.Commit) { r.do(&Commit{Rows: c.Append(nil)}) }

// newCommit returns a commit with the next records of some inodes.
func (r *costRig) newCommit(inos ...lcfs.Ino) *meta.Commit {
	c := &meta.Commit{}
	r.m.View(func(v *View) {
		for _, ino := range inos {
			n, _ := v.Inode(ino)
			n.V++
			c.Inodes = append(c.Inodes, n)
		}
	})
	return c
}

// commitInParts makes n changes, in commits that have the records of inos.
func (r *costRig) commitInParts(n int, change func(c *meta.Commit, i int), inos ...lcfs.Ino) {
	for i := 0; i < n; {
		c := r.newCommit(inos...)
		for ; i < n && c.Rows() < 1000; i++ {
			change(c, i)
		}
		r.commit(c)
	}
}

func (r *costRig) addInode(c *meta.Commit, kind uint32) *meta.Inode {
	n := inodeOf(r.next, kind)
	n.V, n.Parent, n.ParentFID = 1, lcfs.RootIno, fidOf(lcfs.RootIno)
	r.next++
	c.Inodes = append(c.Inodes, n)
	return &c.Inodes[len(c.Inodes)-1]
}

// addExtent adds one byte to the commit's first inode.
func (r *costRig) addExtent(c *meta.Commit, off int) {
	c.Extents = append(c.Extents, meta.FileExtent{Ino: c.Inodes[0].Ino,
		Extent: meta.Extent{Off: int64(off), Len: 1, Sealed: 1, Chunk: r.chunk.ID, Block: lcfs.ChunkHeaderSize}})
}

func (r *costRig) growChunk(c *meta.Commit, by uint32) {
	old := r.chunk.Length
	r.chunk.Length += by
	c.Chunks = append(c.Chunks, meta.ChunkCommit{Chunk: r.chunk.ID, Old: old, Length: old + by, RedoOff: old,
		Redo: make([]byte, by)})
}

// makeDeletedExtents returns a file whose n extents are in the store, and deleted in the overlay.
func (r *costRig) makeDeletedExtents(n int) (file lcfs.Ino) {
	r.commitInParts(1, func(c *meta.Commit, _ int) { file = r.addInode(c, meta.TypeFile).Ino })
	r.commitInParts(n, r.addExtent, file)
	r.flush()
	r.commitInParts(n, func(c *meta.Commit, i int) {
		c.Cut = append(c.Cut, meta.ExtentKey{Ino: file, Off: int64(i)})
	}, file)
	return file
}

type steppingStore struct {
	store
	steps *atomic.Int64
}

type steppingView struct {
	boltstore.View
	steps *atomic.Int64
}

type steppingCursor struct {
	boltstore.Cursor
	steps *atomic.Int64
}

func (s steppingStore) Read() (boltstore.View, error) {
	v, err := s.store.Read()
	return steppingView{v, s.steps}, err
}

func (v steppingView) Seek(key []byte) boltstore.Cursor {
	return steppingCursor{v.View.Seek(key), v.steps}
}

func (c steppingCursor) Next() { c.steps.Add(1); c.Cursor.Next() }
func (c steppingCursor) Prev() { c.steps.Add(1); c.Cursor.Prev() }

// TestOverlapsInAnyOrder compares the refusals of extents with those of a search in a plain list.
func TestOverlapsInAnyOrder(t *testing.T) {
	w := newNeighbours(t, 1)
	g, c := w.all[0], &meta.Commit{}
	files := []lcfs.Ino{w.addInode(c, &g.tenant, 0, meta.TypeFile, 0), w.addInode(c, &g.tenant, 0, meta.TypeFile, 0)}
	w.commit(g, c)
	for round := range 1000 {
		c, want := &meta.Commit{}, ""
		present := map[lcfs.Ino][]meta.Extent{}
		for _, ino := range files {
			w.recordInCommit(c, ino)
			for _, e := range w.now.extents[ino] {
				if w.rnd.IntN(2) == 0 {
					c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino, Off: e.Off})
				} else {
					present[ino] = append(present[ino], e)
				}
			}
		}
		for len(c.Extents) < 10 && want == "" {
			ino := oneOf(w.tenants, files)
			e := meta.Extent{Off: w.rnd.Int64N(2)*lcfs.WindowSize + w.rnd.Int64N(60), Len: 1 + w.rnd.Uint32N(4),
				Chunk: g.chunks[0], Block: lcfs.ChunkHeaderSize, Sealed: 4}
			slices.SortFunc(present[ino], func(a, b meta.Extent) int { return int(a.Off - b.Off) })
			for _, p := range present[ino] {
				if p.Range().Intersect(e.Range()).Len > 0 {
					want = fmt.Sprintf("inode %d has an extent at %d, which the one at %d would overlap", ino, p.Off, e.Off)
				}
			}
			present[ino], c.Extents = append(present[ino], e), append(c.Extents, meta.FileExtent{Ino: ino, Extent: e})
		}
		if got := w.commit(g, c); got.Text != want {
			t.Fatalf("round %d: got %q, want %q", round, got.Text, want)
		}
		if round%20 == 0 {
			w.m.flush()
		}
	}
	checkState(t, w.m)
}
