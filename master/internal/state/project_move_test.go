package state

import (
	"maps"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// markCrossing marks an inode in a commit as a mount does that renames it across a border.
func (w *tenants) markCrossing(c *meta.Commit, ino lcfs.Ino) {
	w.recordInCommit(c, ino).Quota = meta.Crossing
}

// usageOfInode returns the use and the reserved room that go with an inode, and the number that
// they leave.
func (c *census) usageOfInode(ino lcfs.Ino) (used, reserved lcfs.Amount, from lcfs.ProjectID) {
	if p := c.projects[c.projectOf(ino)]; p.Top == ino {
		return p.Used, p.Reserved, p.Outer
	}
	used.Files = 1
	for _, e := range c.extents[ino] {
		used.Bytes += int64(e.Len)
	}
	return used, reserved, c.projectOf(ino)
}

// moveVerdict predicts the verdict for a marked rename of an inode into a directory.
func (c *census) moveVerdict(ino, dir lcfs.Ino) (verdict lcfs.Kind) {
	n, own, to := c.inodes[ino], c.projects[c.projectOf(ino)], c.projectOf(dir)
	switch {
	case !c.crossesBorder(dir, ino):
		return 0
	case n.IsDir() && (own.Top != ino || own.Deleted) || !n.IsDir() && n.Nlink > 1:
		return lcfs.CrossDomain
	}
	for id := range c.projects {
		at := slices.IndexFunc(c.projectChain(id), func(p Project) bool { return p.Top == ino })
		if at >= 0 && at+1+len(c.projectChain(c.rulingProject(to))) > lcfs.MaxProjectDepth {
			return lcfs.TooManyLinks
		}
	}
	used, reserved, from := c.usageOfInode(ino)
	both := used.Add(reserved)
	for _, p := range c.projectChain(to) {
		over := func(total lcfs.Amount) bool {
			return p.Quota.Bytes > 0 && both.Bytes > 0 && total.Bytes > p.Quota.Bytes ||
				p.Quota.Files > 0 && total.Files > p.Quota.Files
		}
		switch {
		case slices.Contains(c.projectChain(from), p):
		case over(p.Used.Add(used)):
			return lcfs.Quota
		case over(p.Used.Add(p.Reserved).Add(both)):
			verdict = lcfs.Busy
		}
	}
	return verdict
}

// exchange swaps two names, with marks. Only the invariants judge the result.
func (w *tenants) exchange(s *tenant) {
	c, a, b := &meta.Commit{}, oneOf(w, w.now.names), oneOf(w, w.now.names)
	if a.Ino == b.Ino {
		return
	}
	for _, pair := range [][2]meta.Dentry{{a, b}, {b, a}} {
		w.removeName(c, pair[0])
		w.addName(c, pair[1].Parent, pair[0].Ino)
		w.markCrossing(c, pair[0].Ino)
	}
	w.send("exchange", s, anyKind, &Commit{Rows: c.Append(nil)})
}

// crossingInodes returns the inodes that a command marks with meta.Crossing.
func crossingInodes(cmd any) map[lcfs.Ino]bool {
	if k, ok := cmd.(*Commit); ok {
		if c, err := meta.ParseCommit(k.Rows); err == nil {
			return c.Crossers()
		}
	}
	return nil
}

// rename sends a marked rename of an inode to the top of a project, and returns the verdict.
func (w *ruleWorld) rename(ino lcfs.Ino, to lcfs.ProjectID) lcfs.Kind {
	was := maps.Clone(w.inodes)
	c, n := &meta.Commit{Removed: w.dentriesOf(ino)}, w.inodes[ino]
	from := n.Parent
	n.Parent, n.ParentFID = w.tops[to], fidOf(w.tops[to])
	w.inodes[ino] = n
	c.Dentries = w.dentriesOf(ino)
	for _, of := range slices.Compact(slices.Sorted(slices.Values([]lcfs.Ino{from, n.Parent, ino}))) {
		rec := w.inodes[of]
		rec.V++
		if w.inodes[of] = rec; of == ino {
			rec.Quota = meta.Crossing
		}
		c.Inodes = append(c.Inodes, rec)
	}
	kind := w.apply(w.sessionCommand(&Commit{Rows: c.Append(nil)})).Kind
	if kind != 0 {
		w.inodes = was
	}
	return kind
}

func (w *ruleWorld) expectRename(ino lcfs.Ino, to lcfs.ProjectID, want lcfs.Kind) {
	w.t.Helper()
	if got := w.rename(ino, to); got != want {
		w.t.Fatalf("the rename of inode %d into project %d has the verdict %d, want %d", ino, to, got, want)
	}
}

// grow appends extents to a file, and returns the verdict. number is the Quota of the record.
func (w *ruleWorld) grow(ino lcfs.Ino, number lcfs.Ino, chunk lcfs.ChunkID, extents int, length uint32) lcfs.Kind {
	n := w.inodes[ino]
	n.V, n.Quota = n.V+1, number
	c := &meta.Commit{Inodes: []meta.Inode{n}}
	for i := range extents {
		c.Extents = append(c.Extents, meta.FileExtent{Ino: ino, Extent: meta.Extent{Len: length, Chunk: chunk,
			Off: int64(len(w.files[ino])+i) * lcfs.WindowSize, Block: lcfs.ChunkHeaderSize, Sealed: length}})
	}
	kind := w.apply(w.sessionCommand(&Commit{Rows: c.Append(nil)})).Kind
	if n.Quota = 0; kind == 0 {
		w.inodes[ino], w.files[ino] = n, append(w.files[ino], slices.Repeat([]lcfs.ChunkID{chunk}, extents)...)
	}
	return kind
}

// TestMoveChangesReplicas: the bytes of a file follow its new project, and those of a snapshot stay
// with the old one.
func TestMoveChangesReplicas(t *testing.T) {
	t.Parallel()
	w := newRuleWorld(t, 1)
	w.mustApply(&PutSettings{Settings{Replicas: 2, MinReplicas: 1}})
	w.createProject(1, 0, 1)
	w.createProject(3, 0, 3)
	w.createProject(4, 3, 0)
	id := w.openChunk(2, 0)
	file := w.createFile(0, id)
	w.expectRename(file, 3, lcfs.CrossDomain) // an older master may run
	w.mustApply(&RaiseClusterVersion{WithOverdrafts})
	w.expectRename(file, 3, 0)
	w.expectReplicas(id, 3, "the file has moved in")
	w.mustApply(&TakeSnapshot{Name: "s"})
	w.expectRename(file, 1, 0)
	w.expectReplicas(id, 3, "a snapshot has the file in its old project")
	w.dropSnapshot(w.m.totals.Latest)
	w.expectReplicas(id, 1, "the snapshot is gone")

	w.expectRename(file, 4, 0)
	w.expectReplicas(id, 3, "the file is in an inner project")
	w.expectRename(w.tops[4], 1, 0)
	w.sweepUntilDone()
	w.expectReplicas(id, 1, "the inner project has another outer one")
	w.expectRename(w.tops[3], 4, 0)
	w.expectRename(file, 3, 0)
	w.sweepUntilDone()
	w.expectReplicas(id, 3, "a moved project keeps its own number")
}

func TestMoveLimits(t *testing.T) {
	t.Parallel()
	w := newRuleWorld(t, 1)
	w.mustApply(&RaiseClusterVersion{WithOverdrafts})
	for id := range lcfs.ProjectID(lcfs.MaxProjectDepth - 1) {
		w.createProject(id+1, id, 0)
	}
	w.createProject(20, 0, 0)
	w.createProject(21, 20, 0)
	w.expectRename(w.tops[20], lcfs.MaxProjectDepth-1, lcfs.TooManyLinks)
	w.expectRename(w.tops[20], lcfs.MaxProjectDepth-2, 0)

	id, file := w.openChunk(2, 0), w.createFile(1)
	for range 8 {
		w.grow(file, 0, id, maxMovedExtents/8, 1)
	}
	w.expectRename(file, 2, 0)
	w.grow(file, 0, id, 1, 1)
	w.expectRename(file, 1, lcfs.CrossDomain)
	checkState(t, w.m)
}

// TestStrayBytes: bytes that a mount has accepted before their file moved overdraw a full project,
// within a bound, and leave the session's reservation alone.
func TestStrayBytes(t *testing.T) {
	t.Parallel()
	w := newRuleWorld(t, 1)
	w.mustApply(&RaiseClusterVersion{WithOverdrafts})
	w.createProject(1, 0, 0)
	id, file, room := w.openChunk(2, 0), w.createFile(1), lcfs.Amount{Bytes: 100}
	w.mustApply(w.sessionCommand(&SetProject{ID: 1, Parts: PartBytes, Quota: room}))
	w.mustApply(w.sessionCommand(&ReserveRoom{Project: 1, Need: room, Want: room}))
	if got := w.grow(file, 0, id, 2, 100); got != lcfs.Quota {
		t.Errorf("bytes without the mark have the verdict %d", got)
	}
	if got := w.grow(file, meta.Crossing, id, 2, 100); got != 0 || takeCensus(w.m).projects[1].Reserved != room {
		t.Errorf("marked bytes have the verdict %d, and leave %s", got, describeProject(takeCensus(w.m).projects[1]))
	}
	w.mustApply(w.sessionCommand(&ReserveRoom{Project: 1}))
	large := w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:2]})).Chunk
	w.send(&meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: large, Length: lcfs.ChunkHeaderSize + 1<<15, Root: rootOf(1),
		RedoOff: lcfs.ChunkHeaderSize, Redo: make([]byte, 1<<15)}}}, lcfs.RootIno)
	for i, want := range []lcfs.Kind{0, lcfs.Quota} { // the second half has 100 bytes too many
		if got := w.grow(file, meta.Crossing, large, lcfs.MaxOverdraft>>15, 1<<14); got != want {
			t.Errorf("half %d of the overdraft has the verdict %d, want %d", i+1, got, want)
		}
	}
	checkState(t, w.m)
}

// TestDepthAfterEarlierMoves moves a project to the greatest depth, after the same commit has
// changed the projects inside it.
func TestDepthAfterEarlierMoves(t *testing.T) {
	w := newNeighbours(t, 1)
	g := w.all[0]
	create := func(dir lcfs.Ino, kind uint32) lcfs.Ino {
		c := &meta.Commit{}
		if kind == meta.TypeDir {
			w.created++
			w.do(g, &CreateProject{ID: w.created})
		}
		ino := w.addInode(c, &g.tenant, dir, kind, w.created)
		w.addName(c, dir, ino)
		w.commit(g, c)
		return ino
	}
	// move takes pairs of an inode and its new directory; 0 removes the name.
	move := func(want lcfs.Kind, crossing bool, pairs ...lcfs.Ino) {
		t.Helper()
		c := &meta.Commit{}
		for p := range slices.Chunk(pairs, 2) {
			at := slices.IndexFunc(w.now.names, func(d meta.Dentry) bool { return d.Ino == p[0] })
			w.removeName(c, w.now.names[at])
			if p[1] != 0 {
				w.addName(c, p[1], p[0])
			}
			if crossing {
				w.markCrossing(c, p[0])
			}
		}
		if r := w.commit(g, c); r.Kind != want {
			t.Errorf("the moves get %s", describeResult(r))
		}
	}
	root, deep := lcfs.RootIno, lcfs.RootIno
	for range lcfs.MaxProjectDepth - 1 {
		deep = create(deep, meta.TypeDir)
	}
	a, b := create(root, meta.TypeDir), create(root, meta.TypeDir)
	move(lcfs.TooManyLinks, true, b, a, a, deep)
	move(0, true, b, a)
	move(0, true, b, root, a, deep)

	deleted := create(b, meta.TypeDir) // its row goes with the last file
	last := create(deleted, meta.TypeFile)
	w.do(g, &DeleteProject{w.created})
	move(0, false, last, b, deleted, 0)
	w.mustApply(&FreeOrphan{deleted})
	move(lcfs.TooManyLinks, true, b, deep)
	move(0, true, a, root, last, root, b, deep)
}
