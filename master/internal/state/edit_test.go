package state

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func (w *editors) mustChange(g *neighbour, build func(c *meta.Commit)) {
	w.t.Helper()
	c := &meta.Commit{}
	build(c)
	if err := w.change(g, c); err != nil {
		w.t.Fatal(err)
	}
}

func (w *editors) create(g *neighbour, dir lcfs.Ino, name string, kind uint32) (ino lcfs.Ino) {
	w.mustChange(g, func(c *meta.Commit) {
		ino = w.addInode(c, &g.tenant, dir, kind, 0)
		w.giveName(c, dir, name, ino)
	})
	return ino
}

func (w *editors) removeAllNames(g *neighbour) {
	w.mustChange(g, func(c *meta.Commit) {
		for _, d := range w.now.names {
			w.removeName(c, d)
		}
	})
}

// describeEdits returns the sorted edits, such as "+new -old content".
func (w *editors) describeEdits(since uint64) string {
	list, _ := w.listEdits(since)
	var words []string
	for _, e := range list {
		words = append(words, []string{1: "content", "permissions", "-", "+", "touch"}[e.Kind]+e.subject.Name)
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func (w *editors) expectEdits(since uint64, want string) {
	w.t.Helper()
	if got := w.describeEdits(since); got != want {
		w.t.Errorf("the edits are %q, want %q", got, want)
	}
}

func TestPrivateInodesHaveNoRows(t *testing.T) {
	w := newEditors(t, 0)
	a, b := w.machines[0], w.machines[1]
	s := w.takeSnapshot(AllVolumes)
	inner := w.create(a, w.create(a, w.root, "outer", meta.TypeDir), "inner", meta.TypeDir)
	w.create(a, inner, "own", meta.TypeFile)
	own := w.create(a, inner, "own", meta.TypeFile)
	w.mustChange(a, func(c *meta.Commit) { w.putExtent(c, own, 0, 10) })
	w.create(b, inner, "foreign", meta.TypeFile)
	allRows(w.m, func(key, _ []byte) {
		if table(key[0]) == tEdits {
			t.Errorf("there is the row %q", key)
		}
	})
	w.removeAllNames(a)
	w.expectEdits(s, "-foreign -inner -outer") // the whole path of the lost file
}

// TestUpkeepMakesNoEdit joins upkeep and a program's change in one commit.
func TestUpkeepMakesNoEdit(t *testing.T) {
	w := newEditors(t, 0)
	a := w.machines[0]
	file := w.create(a, w.root, "file", meta.TypeFile)
	old := []meta.Xattr{{Ino: file, Name: []byte("old"), Value: []byte("v")}}
	s := w.takeSnapshot(AllVolumes)
	w.mustChange(a, func(c *meta.Commit) {
		w.putExtent(c, file, 0, 10)
		c.Xattrs = old
	})
	w.expectEdits(s, "content permissions")

	s = w.takeSnapshot(AllVolumes)
	w.mustChange(a, func(c *meta.Commit) {
		w.putExtent(c, file, 0, 10)
		w.removeName(c, w.now.names[0])
		w.giveName(c, w.root, "resealed", file)
		w.recordInCommit(c, w.root).Ctime-- // so that it stays
		w.recordInCommit(c, file).E++
		c.Xattrs = []meta.Xattr{{Ino: file, Name: []byte("new"), Value: []byte("v")}}
		c.Unset = []meta.Xattr{{Ino: file, Name: old[0].Name}}
	})
	w.expectEdits(s, "content")

	s = w.takeSnapshot(AllVolumes)
	w.chunk = w.moves
	w.mustChange(a, func(c *meta.Commit) {
		w.putExtent(c, file, 0, 10)
		w.giveName(c, w.root, "link", file)
	})
	w.expectEdits(s, "+link")
}

// TestEditsOfBytes changes a file whose size and mtime stay. old has the edits before WithTouches,
// which must be those of lcfs 0.4. An earlier commit may have brought the ctime of a write.
func TestEditsOfBytes(t *testing.T) {
	w := newEditors(t, 0)
	a, open, closed := w.machines[0], w.fillChunk(false), w.fillChunk(false)
	in := func(chunk lcfs.ChunkID, off int64, length uint32) meta.Extent {
		return meta.Extent{Off: off, Len: length, Chunk: chunk, Block: 64, Sealed: length}
	}
	written, moved, copied := in(open, 0, 30), in(w.moves, 0, 30), in(w.moves, 0, 30)
	copied.Origin = lcfs.FID{1}
	inside := func(e meta.Extent, middle ...meta.Extent) []meta.Extent {
		return append(middle, e.Slice(lcfs.Range{Len: 10}), e.Slice(lcfs.Range{Off: 20, Len: 10}))
	}
	shifted := inside(written, written.Slice(lcfs.Range{Len: 10}))
	shifted[0].Off = 10
	put := func(c *meta.Commit, file lcfs.Ino, extents ...meta.Extent) {
		w.recordInCommit(c, file)
		for _, e := range extents {
			c.Extents = append(c.Extents, meta.FileExtent{Ino: file, Extent: e})
		}
	}
	w.mustChange(a, func(c *meta.Commit) { put(c, w.create(a, w.root, "user", meta.TypeFile), in(closed, 0, 1)) })
	w.mustApply(&CloseChunk{Chunk: closed})
	for name, k := range map[string]struct {
		was       meta.Extent
		is        []meta.Extent
		newCtime  bool
		old, want string
	}{
		"tail of a write":           {moved, []meta.Extent{written}, false, "content", "content"},
		"tail in a closed chunk":    {written, []meta.Extent{in(closed, 0, 30)}, false, "", "content"},
		"tail between moved bytes":  {moved, inside(moved, in(open, 10, 10)), false, "", "content"},
		"copy of moved bytes":       {written, []meta.Extent{copied}, true, "", "content"},
		"copy within the extent":    {written, shifted, true, "content", "content"},
		"hole":                      {moved, inside(moved), true, "content", "content"},
		"move":                      {written, []meta.Extent{moved}, false, "", ""},
		"move of a part":            {written, inside(written, in(w.moves, 10, 10)), false, "", ""},
		"move of a part of a copy":  {copied, inside(copied, in(w.moves, 10, 10)), false, "", ""},
		"the same extent once more": {written, []meta.Extent{written}, true, "content", ""},
	} {
		for touches, want := range map[bool]string{false: k.old, true: k.want} {
			file := w.create(a, w.root, "file", meta.TypeFile)
			w.mustChange(a, func(c *meta.Commit) { put(c, file, k.was) })
			s := w.takeSnapshot(AllVolumes)
			w.m.totals.touches = touches
			w.mustChange(a, func(c *meta.Commit) {
				c.Cut = []meta.ExtentKey{{Ino: file}}
				if put(c, file, k.is...); !k.newCtime {
					w.recordInCommit(c, file).Ctime-- // so that it stays
				}
			})
			if got := w.describeEdits(s); got != want {
				t.Errorf("%s, WithTouches %v: the edits are %q, want %q", name, touches, got, want)
			}
		}
	}
}

func TestTouchKeepsWrite(t *testing.T) {
	w := newEditors(t, 0)
	a := w.machines[0]
	file := w.create(a, w.root, "file", meta.TypeFile)
	touch := func(c *meta.Commit) { w.recordInCommit(c, file).Mtime++ }
	s := w.takeSnapshot(AllVolumes)
	w.mustChange(a, touch)
	w.expectEdits(s, "touch")
	w.mustChange(a, func(c *meta.Commit) { w.putExtent(c, file, 0, 10) })
	w.expectEdits(s, "content")
	w.mustChange(a, touch)
	w.mustChange(a, touch)
	w.expectEdits(s, "content touch")

	s, w.m.totals.touches = w.takeSnapshot(AllVolumes), false
	w.mustChange(a, touch)
	w.expectEdits(s, "content")
}

func TestOverwrittenWriteStays(t *testing.T) {
	for touches, want := range map[bool]string{false: "ab", true: "abab"} {
		w := newEditors(t, 0)
		w.m.totals.touches = touches
		file := w.create(w.machines[0], w.root, "file", meta.TypeFile)
		s := w.takeSnapshot(AllVolumes)
		for _, name := range "aababbaab" {
			w.mustChange(w.machines[name-'a'], func(c *meta.Commit) { w.putExtent(c, file, 0, 10) })
		}
		got, names := "", map[MachineID]string{w.machines[0].machine(): "a", w.machines[1].machine(): "b"}
		list, _ := w.listEdits(s)
		for _, e := range list {
			got += names[e.Machine]
		}
		if got != want {
			t.Errorf("WithTouches %v: the writers are %q, want %q", touches, got, want)
		}
	}
}

func (g *neighbour) machine() MachineID { return MachineOf(g.clientName()) }

func (w *editors) expectWriters(since uint64, want map[MachineID]int64) {
	w.t.Helper()
	w.m.View(func(v *View) {
		got := map[MachineID]int64{}
		for _, writer := range v.In(w.machines[0].Number).ListEdits(since, 0, nil, nil).Writers {
			got[writer.Machine] = writer.First
		}
		if !maps.Equal(got, want) {
			w.t.Errorf("the first writes are %v, want %v", got, want)
		}
	})
}

// TestFirstWrites has machines write private files, and then files without snapshots.
func TestFirstWrites(t *testing.T) {
	w := newEditors(t, 0)
	a, b := w.machines[0], w.machines[1]
	write := func(g *neighbour, file lcfs.Ino, ctime int64) {
		w.mustChange(g, func(c *meta.Commit) {
			w.putExtent(c, file, 0, 10)
			w.recordInCommit(c, file).Ctime = ctime - 1
		})
	}
	id, top := w.createProjectIn(w.root, "off")
	w.setSnapshots(id, true)
	scratch := w.create(b, top, "scratch", meta.TypeFile)
	w.mustChange(b, func(c *meta.Commit) { w.recordInCommit(c, scratch).Size = 10 })
	old := w.create(b, w.root, "old", meta.TypeFile)
	w.mustChange(b, func(c *meta.Commit) { w.recordInCommit(c, old).Size = 10 })
	first := w.takeSnapshot(AllVolumes)
	w.create(a, w.root, "dir", meta.TypeDir)
	w.expectWriters(first, map[MachineID]int64{})
	write(b, old, 5)

	second := w.takeSnapshot(AllVolumes)
	write(b, old, 1<<60)
	sent := w.diary[len(w.diary)-1].Time
	w.create(a, w.root, "own", meta.TypeFile)
	w.expectWriters(second, map[MachineID]int64{a.machine(): 1, b.machine(): sent})
	want := map[MachineID]int64{a.machine(): 1, b.machine(): 5}
	for w.mustApply(&DropSnapshot{second}); w.mustApply(&FreeSnapshot{second}).More; {
		w.expectWriters(first, want)
	}
	w.expectWriters(first, want)

	w.create(a, top, "scratch", meta.TypeFile) // replaces the other one
	want[a.machine()] = 0
	w.expectWriters(first, want)

	third := w.takeSnapshot(AllVolumes)
	w.m.totals.touches = false
	w.expectWriters(third, map[MachineID]int64{0: 0})
	w.mustApply(RaiseTo(WithTouches))
	w.expectWriters(third, map[MachineID]int64{0: 0})
	w.expectWriters(w.takeSnapshot(AllVolumes), map[MachineID]int64{})
	checkState(t, w.m)
}

func TestEditsWhereSnapshotsAreOff(t *testing.T) {
	w := newEditors(t, 1)
	a, b := w.machines[0], w.machines[1]
	w.create(a, w.root, "kept", meta.TypeFile)
	s := w.takeSnapshot(AllVolumes)
	w.mustApply(&SetVolume{Number: a.Number, Parts: PartSnapshots, Rules: Rules{NoSnapshots: true}})
	w.takeSnapshot(AllVolumes)
	scratch := w.create(a, w.root, "scratch", meta.TypeFile)
	w.mustChange(b, func(c *meta.Commit) { w.putExtent(c, scratch, 0, 10) })
	w.removeAllNames(b)
	w.expectEdits(s, "-kept")
}

// TestEditsAreBounded has one machine remove the new files of another, under a small quota. The
// rows also fill several pages.
func TestEditsAreBounded(t *testing.T) {
	const rounds, files, room = 6, 500, 5 << 20 / allowancePerTransientRow
	w := newEditors(t, 1)
	a, b := w.machines[0], w.machines[1]
	w.mustApply(&SetVolume{Number: a.Number, Parts: PartBytes, Quota: lcfs.Amount{Bytes: 1 << 20}})
	w.create(a, w.root, "kept", meta.TypeFile)
	first, second := w.takeSnapshot(AllVolumes), w.takeSnapshot(AllVolumes)
	for range rounds {
		var names []meta.Dentry
		w.mustChange(a, func(c *meta.Commit) {
			for range files {
				w.addName(c, w.root, w.addInode(c, &a.tenant, w.root, meta.TypeFile, 0))
			}
			names = c.Dentries
		})
		w.mustChange(b, func(c *meta.Commit) {
			for _, d := range names {
				w.removeName(c, d)
			}
		})
	}
	w.removeAllNames(b)
	for w.mustApply(&DropSnapshot{second}); w.mustApply(&FreeSnapshot{second}).More; {
	}
	list, forgotten := w.listEdits(first)
	if len(list) != room+1 || list[0].subject.Name != "kept" ||
		forgotten[MachineOf(b.clientName())] != rounds*files-room {
		t.Errorf("%d edits, the first of %v; forgotten: %v", len(list), list[0].subject, forgotten)
	}
	var only []lcfs.Ino
	for i := range lcfs.Ino(MaxList) {
		only = append(only, w.root-MaxList+1+i)
	}
	if same, _ := w.listEdits(first, only...); !slices.Equal(same, list) {
		t.Errorf("the root has %d of %d edits", len(same), len(list))
	}
	checkState(t, w.m)
}

// TestFalseResealsAreBounded has a changed program give names that it removes without an edit.
func TestFalseResealsAreBounded(t *testing.T) {
	w := newEditors(t, 1)
	a := w.machines[0]
	w.mustApply(&SetVolume{Number: a.Number, Parts: PartBytes, Quota: lcfs.Amount{Bytes: 1}})
	file := w.create(a, w.root, "file", meta.TypeFile)
	s := w.takeSnapshot(AllVolumes)
	for round := range 200 {
		w.mustChange(a, func(c *meta.Commit) {
			for _, d := range w.now.names {
				w.removeName(c, d)
			}
			for i := range 100 {
				w.giveName(c, w.root, fmt.Sprintf("%500d%500d", round, i), file)
			}
			w.recordInCommit(c, file).Ctime -= int64(round % 2)
		})
	}
	w.m.View(func(v *View) {
		got, _ := readRow(v.r, editTotalsKey(s, a.Number), parseRecord[editTotals])
		if got.Bytes > 17<<20 ||
			!slices.ContainsFunc(got.Forgotten, func(f forgottenNames) bool { return f.Machine == 0 }) {
			t.Errorf("the totals are %+v, with an allowance of 4 MiB", got)
		}
	})
}

func TestFullEditRows(t *testing.T) {
	var inode, name EditRow
	for i := range uint64(1000) {
		inode.addInodeEdit(Edit{Kind: EditContent + EditKind(i%2), Machine: MachineID(i + 1), Order: i}, true)
		name.addNameEdit(Edit{Kind: EditUnlink, Order: i})
	}
	if e := inode.Edits; len(e) != maxInodeEdits || e[0].Order != 1000-maxInodeEdits || e[1].Machine != 0 ||
		e[2].Machine == 0 {
		t.Errorf("the inode has %d edits, from %+v on", len(e), e[:3])
	}
	if e := name.Edits; len(e) != maxNameEdits || e[0].Order != 0 || e[1].Order != 1001-maxNameEdits {
		t.Errorf("the name has %+v", e)
	}
}

// TestEditsBeginAfterUpgrade has a session, a range and a snapshot from before WithEdits.
func TestEditsBeginAfterUpgrade(t *testing.T) {
	w := &editors{neighbours: &neighbours{tenants: &tenants{workload: newWorkload(t, 1), begun: 'A'}},
		taken: map[uint64]uint64{}}
	defer w.m.Close()
	w.mustApply(&RaiseClusterVersion{WithVolumes})
	a := w.join(Volume{}, "laptop")
	w.machines = w.all
	w.create(a, lcfs.RootIno, "file", meta.TypeFile)
	w.takeSnapshot(AllVolumes)
	w.mustApply(&RaiseClusterVersion{WithEdits})
	file := w.create(a, lcfs.RootIno, "file", meta.TypeFile)
	w.expectEdits(0, "")
	s := w.takeSnapshot(AllVolumes)
	w.removeAllNames(a)

	var rows []byte
	allRows(w.m, func(key, val []byte) {
		rows = slices.Concat(be.AppendUint32(be.AppendUint16(rows, uint16(len(key))), uint32(len(val))), key, val)
	})
	if err := w.m.Import(bytes.NewReader(rows)); err != nil {
		t.Fatal(err)
	}
	w.expectEdits(0, "-file")
	w.m.View(func(v *View) {
		if v.EditsFrom() != s || v.CreatorOf(file) != MachineOf("laptop") || v.HasHadVolumes() ||
			w.m.totals.encode()[0] != editsFormat {
			t.Errorf("the creator is %d, and the totals are %+v", v.CreatorOf(file), w.m.totals)
		}
	})
	for w.mustApply(&DropSnapshot{s}); w.mustApply(&FreeSnapshot{s}).More; {
	}
	w.expectEdits(0, "")

	w.mustApply(RaiseTo(WithTouches))
	row := w.m.totals.encode()
	if got, err := parseTotals(row); row[0] != touchesFormat || !got.touches || got.EditsFrom != s {
		t.Errorf("the totals have format %d, and are %+v: %v", row[0], got, err)
	}
}

// editRecords returns one of each row and command of edits.
func editRecords() []record {
	return []record{
		&EditRow{Edits: []Edit{{EditLink, 1, 2, 3, 4, true}}, FID: lcfs.FID{5}, Domain: 6, removed: true},
		&editTotals{Bytes: 1, Transient: 2, Forgotten: []forgottenNames{{3, 4}}},
		&editTotals{Writers: []Writer{{1, 2, 3}}},
		&rangeOwner{Session: lcfs.SessionID{1}, Creator: MachineOf("a")},
		&entry{Time: 1, Cmd: &NameMachine{Client: "a", Label: "b", Host: "c"}},
		&entry{Time: 1, Cmd: RaiseTo(WithTouches)},
		&entry{Time: 1, Cmd: &SessionCommand{Body: &Commit{Rows: []byte{2}, FirstWrite: 3}}},
	}
}
