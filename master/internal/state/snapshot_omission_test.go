package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// lackWorkload adds projects with and without snapshots to a workload. It takes what it needs to
// know from the present rows, and keeps a full copy of them for each snapshot.
type lackWorkload struct {
	*workload
	projects []lcfs.ProjectID
	born     map[lcfs.Ino]lcfs.ProjectID // the last number of every inode that has ever existed
	copies   map[uint64]*fullCopy
}

// fullCopy is the volume at the moment of a snapshot.
type fullCopy struct {
	rows    map[inodePart]string // of the inodes that the snapshot must have
	lacking map[inodePart]bool   // of all other inodes with a name
	numbers map[lcfs.Ino]lcfs.ProjectID
}

// readPart describes all rows of a part of an inode, and returns the inodes behind its names.
func readPart(v *View, p inodePart) (text string, below []lcfs.Ino) {
	if p.names {
		names, _ := v.List(p.ino, nil, MaxList)
		for _, d := range names {
			below = append(below, d.Ino)
			if _, ok := v.Dentry(p.ino, d.Name); ok {
				text += string(d.Append(nil))
			}
		}
		return text, below
	}
	if n, ok := v.Inode(p.ino); ok {
		text = string(n.Append(nil))
	}
	extents, _ := v.Extents(p.ino, 0, 0)
	for _, e := range extents {
		text += string(e.Append(nil))
	}
	for _, x := range v.Xattrs(p.ino) {
		text += string(x.Append(nil))
	}
	return text, nil
}

// takeSnapshot decides by the place in the tree what the snapshot lacks, where the state decides by
// numbers.
func (w *lackWorkload) takeSnapshot() {
	c := &fullCopy{rows: map[inodePart]string{}, lacking: map[inodePart]bool{}, numbers: maps.Clone(w.born)}
	w.m.View(func(v *View) {
		off := map[lcfs.Ino]bool{}
		projects, _ := v.Projects(0, MaxList)
		for _, p := range projects {
			off[p.Top] = p.Own.NoSnapshots
		}
		var walk func(ino lcfs.Ino, lacks bool)
		walk = func(ino lcfs.Ino, lacks bool) {
			for _, p := range []inodePart{{ino, false}, {ino, true}} {
				text, below := readPart(v, p)
				if lacks = lacks || p.names && off[ino]; lacks {
					c.lacking[p] = true
				} else {
					c.rows[p] = text
				}
				for _, ino := range below {
					walk(ino, lacks)
				}
			}
		}
		walk(lcfs.RootIno, false)
	})
	w.mustApply(w.chooseTaking(AllVolumes))
	w.copies[w.m.totals.Latest] = c
}

func (w *lackWorkload) project(ino lcfs.Ino) (id lcfs.ProjectID) {
	w.m.View(func(v *View) {
		n, _ := v.Inode(ino)
		id = n.Project()
	})
	return id
}

// tryCommit sends a Commit with the next records of inodes. The state may refuse it.
func (w *lackWorkload) tryCommit(c *meta.Commit, number lcfs.ProjectID, inodes ...lcfs.Ino) bool {
	slices.Sort(inodes)
	for _, ino := range slices.Compact(inodes) {
		n, row := w.nodes[ino], inodeOf(ino, meta.TypeFile)
		if n.dir {
			row = inodeOf(ino, meta.TypeDir)
		}
		row.V, row.Parent, row.ParentFID, row.Quota = n.v+1, n.parent, fidOf(n.parent), lcfs.Ino(number)
		c.Inodes = append(c.Inodes, row)
	}
	if w.apply(w.sessionCommand(&Commit{Rows: c.Append(nil)})).Kind != 0 {
		return false
	}
	for _, n := range c.Inodes {
		w.nodes[n.Ino].v = n.V
	}
	return true
}

// anyProject returns the number of a recent project, which may be deleted or gone, or 0.
func (w *lackWorkload) anyProject() lcfs.ProjectID {
	if at := len(w.projects) - 1 - w.rnd.IntN(6); at >= 0 {
		return w.projects[at]
	}
	return 0
}

// anyDir picks a directory, mostly one in a project.
func (w *lackWorkload) anyDir() lcfs.Ino {
	if dir := w.pickInode(true); w.project(dir) != 0 {
		return dir
	}
	return w.pickInode(true)
}

// create makes an inode, for which the mount sends a number that may be wrong.
func (w *lackWorkload) create(parent lcfs.Ino, dir bool, number lcfs.ProjectID) {
	ino := w.next
	key := fmt.Sprintf("%d/n%d", parent, ino)
	w.next++
	w.nodes[ino] = &modelNode{dir: dir, parent: parent, extents: map[int64]meta.Extent{}}
	if w.tryCommit(&meta.Commit{Dentries: []meta.Dentry{w.dentry(key, ino)}}, number, parent, ino) {
		w.names[key], w.born[ino] = ino, w.project(ino)
	} else {
		delete(w.nodes, ino)
	}
}

func (w *lackWorkload) setRule(id lcfs.ProjectID, off bool) {
	w.apply(w.sessionCommand(&SetProject{ID: id, Parts: PartSnapshots, Rules: Rules{NoSnapshots: off}}))
}

func (w *lackWorkload) createProject() {
	id := lcfs.ProjectID(1000 + len(w.projects))
	w.projects = append(w.projects, id)
	w.mustApply(w.sessionCommand(&CreateProject{ID: id}))
	w.setRule(id, w.rnd.IntN(2) == 0)
	if w.rnd.IntN(5) == 0 {
		w.takeSnapshot()
	}
	w.create([]lcfs.Ino{lcfs.RootIno, w.pickInode(true)}[w.rnd.IntN(2)], true, id)
}

// move renames or links, unless a border stops that. It marks all inodes, as only the renamed one
// counts.
func (w *lackWorkload) move() {
	ino, to := w.pickInode(w.rnd.IntN(2) == 0), w.pickInode(true)
	w.m.View(func(v *View) {
		if p, _ := v.Project(w.anyProject()); w.rnd.IntN(4) == 0 && w.nodes[p.Top] != nil {
			ino = p.Top
		}
	})
	from, key := w.nameOfInode(ino), fmt.Sprintf("%d/m%d", to, len(w.log))
	if from == "" {
		return
	}
	n, c := w.nodes[ino], &meta.Commit{Dentries: []meta.Dentry{w.dentry(key, ino)}}
	parent, rename := n.parent, n.dir || w.rnd.IntN(2) == 0
	if n.parent = to; rename {
		c.Removed = []meta.Dentry{w.dentry(from, ino)}
	}
	if !w.tryCommit(c, lcfs.ProjectID(meta.Crossing), ino, to, parentOf(from)) {
		n.parent = parent
	} else if w.names[key], w.born[ino] = ino, w.project(ino); rename {
		delete(w.names, from)
	}
}

func (w *lackWorkload) step() {
	switch n := w.rnd.IntN(100); {
	case n < 15:
		dir := w.anyDir()
		w.create(dir, w.rnd.IntN(4) == 0, []lcfs.ProjectID{w.project(dir), w.anyProject(), 0}[w.rnd.IntN(3)])
	case n < 33:
		w.remove()
	case n < 47:
		w.move()
	case n < 65:
		w.write()
	case n < 70:
		ino := w.pickInode(true)
		x := meta.Xattr{Ino: ino, Name: []byte("x"), Value: fmt.Append(nil, len(w.log))}
		if !w.tryCommit(&meta.Commit{Xattrs: []meta.Xattr{x}}, 0, ino) {
			w.t.Fatal("an attribute is refused")
		}
	case n < 74:
		w.doLeaderChores()
	case n < 77:
		w.createProject()
	case n < 83:
		w.setRule(w.anyProject(), w.rnd.IntN(2) == 0)
	case n < 85:
		w.apply(w.sessionCommand(&DeleteProject{w.anyProject()}))
	case n < 95 && len(w.copies) < 4+w.rnd.IntN(4):
		w.takeSnapshot()
	case n < 95:
		w.drop(slices.Sorted(maps.Keys(w.copies))[w.rnd.IntN(len(w.copies))])
	default:
		w.freeAny()
	}
}

func (w *lackWorkload) drop(n uint64) {
	w.mustApply(&DropSnapshot{n})
	delete(w.copies, n)
}

// freeAny frees dropped snapshots in any order, and may stop in the middle of one.
func (w *lackWorkload) freeAny() {
	var all []Snapshot
	w.m.View(func(v *View) { all = v.Snapshots() })
	for _, i := range w.rnd.Perm(len(all)) {
		for all[i].Going && w.rnd.IntN(5) > 0 && w.mustApply(&FreeSnapshot{all[i].Number}).More {
		}
	}
}

// check compares each snapshot with its copy, by inode number.
func (w *lackWorkload) check() {
	checkState(w.t, w.m)
	w.m.View(func(v *View) {
		for n, c := range w.copies {
			past, _ := v.At(n)
			for ino := range w.born {
				w.checkPart(past, c, inodePart{ino, false})
				w.checkPart(past, c, inodePart{ino, true})
			}
			for later := range w.copies {
				if later > n && later%3 == 0 {
					w.checkChanges(v, n, later)
				}
			}
		}
		v.r.scan(tableKey(tOldRow), nil, func(key, _ []byte) bool {
			n, p := be.Uint64(key[1:]), inodePartOf(key[9:])
			if w.copies[n] == nil || table(key[9]) == tFormer {
				return true
			}
			if _, lacks := v.r.findOmission(n, w.copies[n].numbers[p.ino], p); lacks {
				w.t.Errorf("row %q is saved for snapshot %d, which lacks it", key[9:], n)
			}
			return true
		})
	})
	if w.t.Failed() {
		w.t.FailNow()
	}
}

func (w *lackWorkload) checkPart(past *View, c *fullCopy, p inodePart) {
	got, _ := readPart(past, p)
	want, has := c.rows[p]
	_, exists := w.nodes[p.ino]
	_, visible := c.rows[inodePart{ino: p.ino}]
	n, _ := past.Inode(p.ino)
	switch lacks := past.snapshotOmits(p); {
	case has && (lacks || got != want):
		w.t.Errorf("snapshot %d has of %v (lacks: %v)\n%q, want\n%q", past.r.snapshotNumber, p, lacks, got, want)
	case c.lacking[p] && (got != "" || !lacks && (exists || visible)):
		w.t.Errorf("snapshot %d must lack %v (lacks: %v), and has %q", past.r.snapshotNumber, p, lacks, got)
	case !visible && n.Nlink > 0 || past.r.omitsProjects && n.V == 0 && got != "":
		w.t.Errorf("snapshot %d has inode %d, which had no name then", past.r.snapshotNumber, p.ino)
	}
}

// checkChanges wants every inode that both snapshots have and that differs or cannot be compared.
func (w *lackWorkload) checkChanges(v *View, from, to uint64) {
	a, b := w.copies[from], w.copies[to]
	inos, _, _ := v.ChangedInodes(from, to, nil)
	found := searchChanged(v, from, to)
	for ino := range w.born {
		own, names := inodePart{ino, false}, inodePart{ino, true}
		differs := a.rows[own] != b.rows[own] || a.lacking[names] || b.lacking[names]
		if listed := slices.Contains(inos, ino); a.rows[own] != "" && b.rows[own] != "" && differs && !listed {
			w.t.Errorf("inode %d is not listed between %d and %d", ino, from, to)
		} else if listed && w.nodes[ino] != nil && (a.lacking[own] || b.lacking[own]) {
			w.t.Errorf("inode %d is listed between %d and %d, one of which lacks it", ino, from, to)
		} else if a.rows[own] != "" && b.rows[own] != "" && differs && !found[ino] && ino != lcfs.RootIno {
			w.t.Errorf("the search misses inode %d between %d and %d", ino, from, to)
		}
	}
}

// TestLackingSnapshots compares snapshots with full copies while projects come, go and change their
// rule. checkState recounts Kept from the old rows, so no lacking snapshot keeps a byte either.
func TestLackingSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &lackWorkload{workload: newWorkload(t, seed), copies: map[uint64]*fullCopy{},
				born: map[lcfs.Ino]lcfs.ProjectID{lcfs.RootIno: 0}}
			defer w.m.Close()
			w.m.tx.step = 7
			w.mustApply(&RaiseClusterVersion{WithOverdrafts})
			for w.mustApply(&Sweep{}).More {
			}
			w.allowSlots(seed)
			for i := range 500 {
				if w.step(); i%40 == 39 {
					w.check()
				}
			}
			numbers := slices.Sorted(maps.Keys(w.copies))
			for _, i := range w.rnd.Perm(len(numbers)) {
				w.drop(numbers[i])
				w.freeAny()
				w.check()
			}
			w.freeSnapshots(1 << 30)
			w.check()
			allRows(w.m, func(key, _ []byte) {
				if slices.Contains([]table{tSnapshot, tOldRow, tNotes, tOmission, tLeftBehind}, table(key[0])) {
					t.Errorf("%q is left", key)
				}
			})
		})
	}
}
