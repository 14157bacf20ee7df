package state

import (
	"fmt"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// editors drives three machines in one volume, and keeps a diary of all their changes.
type editors struct {
	*neighbours
	machines []*neighbour
	root     lcfs.Ino
	diary    []subjectEdit
	taken    map[uint64]uint64 // by snapshot: its place among the orders
	moves    lcfs.ChunkID      // open, and ForMoves
}

type subjectEdit struct {
	subject EditSubject
	Edit
}

// newEditors takes the first volume for even seeds.
func newEditors(t *testing.T, seed uint64) *editors {
	w := &editors{neighbours: newNeighbours(t, seed), taken: map[uint64]uint64{}}
	home := w.all[seed%2]
	w.root = home.Number.Root()
	for i := range 3 {
		g := &neighbour{Volume: home.Volume, tenant: tenant{sid: lcfs.SessionID{'e', byte('a' + i)}}}
		w.mustApply(&BeginSession{Session{SID: g.sid, Client: g.clientName()}})
		g.first = w.do(g, &NewRange{1}).First
		g.next, w.machines = g.first, append(w.machines, g)
	}
	w.chunk, w.moves = w.fillChunk(false), w.fillChunk(true)
	return w
}

// fillChunk gives the first machine an open chunk with some bytes.
func (w *editors) fillChunk(forMoves bool) lcfs.ChunkID {
	id := w.do(w.machines[0], &OpenChunk{Servers: fourServers[:1], ForMoves: forMoves}).Chunk
	w.mustChange(w.machines[0], func(c *meta.Commit) {
		c.Chunks = []meta.ChunkCommit{{Chunk: id, Length: 1000, RedoOff: 64, Redo: make([]byte, 936)}}
	})
	return id
}

// putExtent adds an extent that differs from all earlier ones.
func (w *editors) putExtent(c *meta.Commit, ino lcfs.Ino, off int64, length uint32) {
	w.neighbours.putExtent(c, ino, off, length)
	c.Extents[len(c.Extents)-1].Epoch = uint32(len(w.log))
}

func (g *neighbour) clientName() string { return g.Number.ClientPrefix() + string(g.sid[1:2]) }

func (w *editors) creatorOf(ino lcfs.Ino) MachineID {
	for _, g := range w.machines {
		if ino >= g.first && ino < g.next {
			return MachineOf(g.clientName())
		}
	}
	return 0
}

func (w *editors) takeSnapshot(scope Scope) uint64 {
	r := w.mustApply(w.chooseTaking(scope))
	if scope.Includes(w.machines[0].Number) {
		w.taken[w.m.totals.Latest] = inc<<48 | r.Index
	}
	return w.m.totals.Latest
}

// change commits as a program does, with new ctimes. It sends the commit twice.
func (w *editors) change(g *neighbour, c *meta.Commit) error {
	before := w.now.inodes
	for i := range c.Inodes {
		c.Inodes[i].Ctime++
	}
	r := w.commit(g, c)
	g.seq--
	if w.commit(g, c); r.Kind != 0 {
		return r.Err()
	}
	note := func(s EditSubject, kind EditKind, ino lcfs.Ino) {
		n := w.now.inodes[ino]
		w.diary = append(w.diary,
			subjectEdit{s, Edit{kind, MachineOf(g.clientName()), inc<<48 | r.Index, int64(r.Index), ino, n.IsDir()}})
	}
	for i, names := range [][]meta.Dentry{c.Removed, c.Dentries} {
		for _, d := range names {
			note(EditSubject{d.Parent, string(d.Name)}, EditUnlink+EditKind(i), d.Ino)
		}
	}
	for _, e := range c.Extents {
		note(EditSubject{Ino: e.Ino}, EditContent, e.Ino)
	}
	for _, n := range c.Inodes {
		if n.UID != before[n.Ino].UID {
			note(EditSubject{Ino: n.Ino}, EditPermissions, n.Ino)
		}
	}
	return nil
}

// giveName replaces a name, if it exists.
func (w *editors) giveName(c *meta.Commit, dir lcfs.Ino, name string, ino lcfs.Ino) {
	for _, d := range w.now.names {
		if d.Parent == dir && string(d.Name) == name {
			w.removeName(c, d)
		}
	}
	w.addName(c, dir, ino)
	c.Dentries[len(c.Dentries)-1].Name = []byte(name)
}

func (w *editors) changeAnything() {
	g, c, d := oneOf(w.tenants, w.machines), &meta.Commit{}, oneOf(w.tenants, w.now.names)
	dir, name, isFile := w.root, fmt.Sprint(w.rnd.IntN(4)), d.Type == meta.TypeFile>>12
	if e := oneOf(w.tenants, w.now.names); e.Type == meta.TypeDir>>12 {
		dir = e.Ino
	}
	switch n := w.rnd.IntN(11); {
	case n < 3 || d.Ino == 0:
		kind := oneOf(w.tenants, []uint32{meta.TypeFile, meta.TypeFile, meta.TypeDir})
		w.giveName(c, dir, name, w.addInode(c, &g.tenant, dir, kind, 0))
	case n < 6 && isFile:
		if w.putExtent(c, d.Ino, 0, 10); n == 5 && len(c.Cut) > 0 { // compaction
			c.Extents[0].Chunk = w.moves
			w.commit(g, c)
			return
		}
	case n < 7:
		w.recordInCommit(c, d.Ino).UID++
	case n < 8:
		w.giveName(c, dir, name, d.Ino)
	default:
		if w.removeName(c, d); n > 8 {
			w.giveName(c, dir, name, d.Ino)
		}
	}
	_ = w.change(g, c) // the state refuses some
}

func (w *editors) tendSnapshots() {
	var all []Snapshot
	w.m.View(func(v *View) { all = v.Snapshots() })
	switch s, n := oneOf(w.tenants, all), w.rnd.IntN(20); {
	case n < 2:
		w.takeSnapshot(oneOf(w.tenants, []Scope{AllVolumes, OnlyVolume(oneOf(w.tenants, w.all).Number)}))
	case n < 5 && len(w.taken) > 1:
		s = oneOf(w.tenants, []Snapshot{s, all[len(all)-1]})
		w.mustApply(&DropSnapshot{s.Number})
		delete(w.taken, s.Number)
	case n < 16:
		w.apply(&FreeSnapshot{s.Number})
	default:
		w.mustApply(&FreeOrphan{oneOf(w.tenants, w.diary).Ino})
	}
}

// listEdits returns the edits of each subject in the order of their rows, oldest first.
func (w *editors) listEdits(since uint64, only ...lcfs.Ino) (list []subjectEdit, forgotten map[MachineID]int64) {
	var rows []ListedEdits
	for page := (&EditPage{Next: []byte{}}); page.Next != nil; {
		w.m.View(func(v *View) { page = v.In(w.machines[0].Number).ListEdits(since, 0, only, page.Next) })
		rows, forgotten = append(rows, page.Rows...), page.Forgotten
	}
	for _, row := range slices.Backward(rows) {
		for _, e := range row.Edits {
			list = append(list, subjectEdit{row.EditSubject, e})
		}
	}
	return list, forgotten
}

// checkSince compares the edits since a snapshot with the diary.
func (w *editors) checkSince(snapshot uint64) {
	diary := slices.DeleteFunc(slices.Clone(w.diary), func(e subjectEdit) bool { return e.Order < w.taken[snapshot] })
	listed, _ := w.listEdits(snapshot)
	last := map[EditSubject]Edit{}
	for _, e := range listed {
		if !slices.Contains(diary, e) || e.Order < last[e.subject].Order {
			w.t.Fatalf("%+v did not happen since snapshot %d, or is out of order", e, snapshot)
		}
		last[e.subject] = e.Edit
	}
	w.m.View(func(v *View) {
		for s, e := range last {
			d, _ := readRow(v.r, meta.DentryKey(s.Ino, []byte(s.Name)), meta.ParseDentry)
			if e.Kind == EditLink && d.Ino != e.Ino {
				w.t.Fatalf("%+v ends with %+v, but names inode %d", s, e, d.Ino)
			}
		}
		touched := map[lcfs.Ino]bool{}
		for i, e := range diary {
			touched[e.Ino] = touched[e.Ino] || e.Machine != w.creatorOf(e.Ino)
			isShared := touched[e.Ino] && !w.isOwnAndGone(e)
			due := isShared || v.hasNameInSnapshot(snapshot, e.Ino)
			if due && !slices.Contains(listed, e) && !isSuperseded(diary, i) {
				w.t.Fatalf("%+v is missing since snapshot %d", e, snapshot)
			}
			if e.Kind == EditLink && v.CreatorOf(e.Ino) != w.creatorOf(e.Ino) {
				w.t.Fatalf("inode %d has the wrong creator", e.Ino)
			}
		}
	})
}

// isOwnAndGone reports whether an edit is the creator's change of an inode that has no name any
// more. That edit may go with a snapshot, even if others have changed the inode's names.
func (w *editors) isOwnAndGone(e subjectEdit) bool {
	return e.Machine == w.creatorOf(e.Ino) && e.subject.Name == "" && w.now.inodes[e.Ino].Nlink == 0
}

// isSuperseded reports whether entry i of a diary is repeated, cancelled, or in a full row.
func isSuperseded(diary []subjectEdit, i int) bool {
	e := diary[i]
	row := slices.DeleteFunc(slices.Clone(diary), func(o subjectEdit) bool { return o.subject != e.subject })
	at := slices.Index(row, e)
	switch {
	case e.Kind < EditUnlink:
		return slices.ContainsFunc(row[at+1:],
			func(o subjectEdit) bool { return o.Machine == e.Machine && o.Kind == e.Kind })
	case at > 0 && len(row)-at >= maxNameEdits:
		return true
	case e.Kind == EditLink:
		return at+1 < len(row) && row[at+1].Machine == e.Machine
	}
	return at > 0 && row[at-1].Machine == e.Machine
}

// checkEditTotals recounts the rows of edits, which must all have a snapshot and a volume.
func checkEditTotals(t testing.TB, m *Machine) {
	m.View(func(v *View) {
		sums := map[string]editTotals{}
		v.r.scan(tableKey(tEdits), nil, func(key, val []byte) bool {
			at := string(editTotalsKey(be.Uint64(key[5:]), lcfs.VolumeNumber(be.Uint32(key[1:]))))
			sum, row := sums[at], mustParse(key, val, parseRecord[EditRow])
			sum.countRow(&row, len(key)+len(val), 1)
			sums[at] = sum
			return true
		})
		v.r.scan(tableKey(tEditTotals), nil, func(key, val []byte) bool {
			got, want := mustParse(key, val, parseRecord[editTotals]), sums[string(key)]
			s, ok := v.r.snapshot(be.Uint64(key[1:]))
			if !ok || !s.Going && (got.Bytes != want.Bytes || got.Transient != want.Transient) {
				t.Errorf("the edits of %+v have the totals %+v, want %+v", s, got, want)
			}
			delete(sums, string(key))
			return true
		})
		if len(sums) > 0 {
			t.Errorf("edits without totals: %v", sums)
		}
	})
}

// TestEditsFollowDiary has machines change a few names, while snapshots come and slowly go.
func TestEditsFollowDiary(t *testing.T) {
	first := harness.Seed(t)
	for seed := first; seed < first+harness.EnvNumber(t, "LCFS_TEST_SEEDS", 6); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newEditors(t, seed)
			for i := range 600 {
				w.changeAnything()
				if w.tendSnapshots(); i%10 == 0 {
					for s := range w.taken {
						w.checkSince(s)
					}
				}
			}
			checkState(t, w.m)
			replayed := openTest(t, t.TempDir())
			defer replayed.Close()
			replayed.tx.step = w.m.tx.step
			if replayed.Apply(w.log); digestRows(replayed) != digestRows(w.m) {
				t.Error("a replay comes to another state")
			}
		})
	}
}
