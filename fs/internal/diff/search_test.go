package diff

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// fakeMaster has snapshot 1 and the present. A page has one directory, or 8 changed inodes.
type fakeMaster struct {
	trees    [2]*tree // by number
	changed  inoSet
	searched uint32 // the cost of a page, which decides the way of the search
	pages    int
}

func (m *fakeMaster) Changes(_ context.Context, _, _ uint64, after []byte) (*wire.ChangesReply, error) {
	if all, i := slices.Sorted(maps.Keys(m.changed)), len(after); i < len(all) {
		page := &wire.ChangesReply{Next: make([]byte, min(len(all), i+8))}
		for _, ino := range all[i:len(page.Next)] {
			page.Inodes = append(page.Inodes, uint64(ino))
		}
		return page, nil
	}
	return &wire.ChangesReply{}, nil
}

func (m *fakeMaster) FindNames(ctx context.Context, q *wire.FindNames) (*wire.FoundNames, error) {
	m.pages++
	dir := q.Dirs[len(q.Dirs)-1]
	list, _, err := m.trees[q.Snapshot].List(ctx, lcfs.Ino(dir))
	if kind := lcfs.KindOf(err); err != nil && kind != lcfs.Stale && kind != lcfs.NotDir {
		return nil, err
	}
	page := &wire.FoundNames{Dirs: q.Dirs[:len(q.Dirs)-1], Searched: m.searched}
	for _, e := range list {
		isChanged := len(q.Inodes) == 0 && Search{changed: m.changed}.MayDiffer(e.Ino)
		if isChanged || slices.Contains(q.Inodes, uint64(e.Ino)) {
			page.Names = append(page.Names, &wire.FoundName{Dir: dir, Ino: uint64(e.Ino), IsDir: e.IsDir()})
		}
		if q.Deep && e.IsDir() {
			page.Dirs = append(page.Dirs, uint64(e.Ino))
		}
	}
	return page, nil
}

func (m *fakeMaster) planSearch(t *testing.T, before Moment, below lcfs.Ino) Search {
	t.Helper()
	search, err := Span{m, [2]uint64{1, 0}, [2]Moment{before, m.trees[0]}}.PlanSearch(t.Context(), below)
	if err != nil {
		t.Fatal(err)
	}
	return search
}

func compareTrees(t *testing.T, before, after *tree, search Search, dir lcfs.Ino) []Change {
	t.Helper()
	noBytes := func(context.Context, ops.Attr) (bool, error) { return true, nil }
	got, err := Compare(t.Context(), before, after, noBytes, search, [2]lcfs.Ino{dir, dir})
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// damagedTree cannot read any record.
type damagedTree struct{ *tree }

func (damagedTree) Attrs(context.Context, []lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	return nil, lcfs.E("read", lcfs.Corrupt, nil)
}

// checkSearches wants each way of the search to lead to each changed inode below a directory.
func checkSearches(t *testing.T, seed uint64, m *fakeMaster, below lcfs.Ino) {
	t.Helper()
	for way := range 4 {
		m.searched = uint32(way%2) << 20
		var before Moment = m.trees[1]
		if way >= 2 {
			before = damagedTree{m.trees[1]}
		}
		search := m.planSearch(t, before, below)
		for _, at := range m.trees {
			at.checkSearch(below, m.changed, search, func(ino lcfs.Ino) {
				t.Errorf("seed %d, way %d: the search below %d misses %d", seed, way, below, ino)
			})
		}
	}
}

// checkSearch reports whether anything has changed in or below a directory.
func (t *tree) checkSearch(dir lcfs.Ino, changed inoSet, search Search, miss func(lcfs.Ino)) (hasChanges bool) {
	for _, ino := range t.names[dir] {
		_, differs := changed[ino]
		below := t.checkSearch(ino, changed, search, miss)
		if differs && !search.MayDiffer(ino) || (differs || below) && !search.MustVisit(dir) {
			miss(ino)
		}
		hasChanges = hasChanges || differs || below
	}
	return hasChanges
}

// TestSearchOfFewChanges changes one file of a large tree. Only a file outside the directory of its
// creation has the masters search all of that.
func TestSearchOfFewChanges(t *testing.T) {
	const dirs, file = 100, lcfs.Ino(1000)
	at := &tree{map[lcfs.Ino]meta.Inode{}, map[lcfs.Ino]map[string]lcfs.Ino{lcfs.RootIno: {}}}
	for dir := lcfs.RootIno; dir <= dirs; dir++ {
		at.inodes[dir] = meta.Inode{Ino: dir, Parent: lcfs.RootIno, Mode: meta.TypeDir, Nlink: 2}
		if dir != lcfs.RootIno {
			at.names[lcfs.RootIno][fmt.Sprint(dir)] = dir
		}
	}
	at.names[dirs] = map[string]lcfs.Ino{"file": file}
	for home, mostPages := range map[lcfs.Ino]int{dirs: 5, dirs - 1: dirs + 5} {
		at.inodes[file] = meta.Inode{Ino: file, Parent: home, Mode: meta.TypeFile, Nlink: 1}
		m := &fakeMaster{trees: [2]*tree{at, at}, changed: inoSet{file: {}}, searched: firstSearched}
		if s := m.planSearch(t, at, lcfs.RootIno); m.pages > mostPages || !s.MustVisit(dirs) || s.MustVisit(dirs-1) {
			t.Errorf("a file from %d takes %d pages, and leads to %v", home, m.pages, s.visit)
		}
	}
}

// TestFindDirs looks for all inodes of random trees.
func TestFindDirs(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		at := &tree{map[lcfs.Ino]meta.Inode{lcfs.RootIno: {Ino: lcfs.RootIno, Parent: lcfs.RootIno, Mode: meta.TypeDir,
			Nlink: 2}}, map[lcfs.Ino]map[string]lcfs.Ino{lcfs.RootIno: {}}}
		for now := range int64(80) {
			at.changeRandomly(rnd, inoSet{}, now)
		}
		want := map[lcfs.Ino][]lcfs.Ino{}
		for _, dir := range slices.Sorted(maps.Keys(at.names)) {
			for _, ino := range at.names[dir] {
				want[ino] = append(want[ino], dir)
			}
		}
		got, err := FindDirs(t.Context(), &fakeMaster{trees: [2]*tree{at}}, at, 0, lcfs.RootIno,
			append(slices.Collect(maps.Keys(at.inodes)), 999))
		for _, dirs := range got {
			slices.Sort(dirs)
		}
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("seed %d: %v, %v; want %v", seed, got, err, want)
		}
	}
}
