package undo

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lcfs/fs/internal/diff"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// folder is a directory of the tree that the steps so far have left.
type folder struct {
	at       place      // of the top: the zero place
	inos     []lcfs.Ino // as listOccupants takes them
	entries  map[string]entry
	entered  bool         // the walk has been here, so the folder does not move any more
	keeps    bool         // the folder has more than junk
	hasItems bool         // the plan lists something at or below its names
	onRoute  bool         // the folder lies above Path
	search   *diff.Search // nil: anything in the folder may have changed
}

// place is a name in a folder.
type place struct {
	in   *folder
	name string
}

func (at place) entry() entry { return at.in.entries[at.name] }

func (at place) listNamesUpward() (names []string) {
	for ; at.in != nil; at = at.in.at {
		names = append(names, at.name)
	}
	return names
}

func (at place) path() undoplan.Path { return joinBackward(at.listNamesUpward()) }

func joinBackward(names []string) undoplan.Path {
	slices.Reverse(names)
	return undoplan.Path(strings.Join(names, "/"))
}

// tree is the planner's picture of the live tree. It has only the directories that were needed.
type tree struct {
	*history
	folders   map[lcfs.Ino]*folder
	places    map[lcfs.Ino]place   // one name of each inode
	names     map[lcfs.Ino][]place // of each inode; some are outdated
	rejected  map[lcfs.Ino]int     // findStray has rejected so many of those
	searched  map[lcfs.Ino]bool    // by loadNames
	movedFrom map[lcfs.Ino]*folder // the live parent of each directory that a step moves
}

func newTree(h *history) tree {
	return tree{history: h, folders: map[lcfs.Ino]*folder{}, places: map[lcfs.Ino]place{},
		names: map[lcfs.Ino][]place{}, rejected: map[lcfs.Ino]int{},
		searched: map[lcfs.Ino]bool{}, movedFrom: map[lcfs.Ino]*folder{}}
}

// noteName records that an inode has got a name in place of old, which may be the zero place.
func (t *tree) noteName(ino lcfs.Ino, old, at place) {
	if t.places[ino] == old {
		t.places[ino] = at
	}
	t.names[ino] = append(t.names[ino], at)
}

// loadFolder returns the folder of the live directory at a place.
func (t *tree) loadFolder(ino lcfs.Ino, at place) *folder {
	if t.folders[ino] == nil {
		f := &folder{at: at, inos: []lcfs.Ino{ino}, entries: maps.Clone(t.listDir(t.present, ino).entries),
			search: t.findSearch(at)}
		t.folders[ino] = f
		for _, name := range slices.Sorted(maps.Keys(f.entries)) {
			e := f.entries[name]
			if e.isDir && (e.ino == t.Top || t.places[e.ino].in != nil) { // it has moved between two reads
				delete(f.entries, name)
				f.keeps = true
				continue
			}
			t.noteName(e.ino, place{}, place{f, name})
		}
	}
	return t.folders[ino]
}

// findSearch returns the search that covers the entry at a place, or nil.
func (t *tree) findSearch(at place) *diff.Search {
	if at.in == nil {
		return nil
	}
	return cmp.Or(t.movedFrom[at.entry().ino], at.in).search
}

// loadAncestors loads a live directory and those above it, if the mount shows them.
func (t *tree) loadAncestors(dir lcfs.Ino) {
	var missing []lcfs.Ino
	for t.folders[dir] == nil {
		a := t.readAttr(t.present, dir)
		if a == nil || a.Parent == dir || len(missing) > maxDepth {
			return
		}
		missing, dir = append(missing, dir), a.Parent
	}
	for _, dir := range slices.Backward(missing) {
		if at, ok := t.places[dir]; ok {
			t.loadFolder(dir, at)
		}
	}
}

// loadNames loads the directories with the names of a live inode, and reports whether the picture
// has any such name.
func (t *tree) loadNames(ino lcfs.Ino) bool {
	if !t.searched[ino] {
		t.searched[ino] = true
		for _, dir := range t.guessDirs(inodeAt{t.present, ino}) {
			t.loadAncestors(dir)
		}
		if a := t.readAttr(t.present, ino); a != nil && !a.IsDir() && len(t.names[ino]) < int(a.Nlink) {
			t.needDirs(inodeAt{t.present, ino})
		}
	}
	return t.places[ino].in != nil
}

// moveEntry renames an entry in the picture.
func (t *tree) moveEntry(from, to place) {
	e := from.entry()
	delete(from.in.entries, from.name)
	to.in.entries[to.name] = e
	t.noteName(e.ino, from, to)
	if e.isDir && t.movedFrom[e.ino] == nil {
		t.movedFrom[e.ino] = from.in
	}
	if f := t.folders[e.ino]; f != nil {
		f.at = to
	}
}

// reserveAside returns a free name under which a file can be set aside.
func (t *tree) reserveAside(at place) place {
	for n := 0; ; n = max(n+1, len(at.in.entries)) {
		aside := place{at.in, undoplan.AsideName(at.name, t.Now, n)}
		if _, taken := at.in.entries[aside.name]; !taken {
			at.in.entries[aside.name] = entry{}
			return aside
		}
	}
}

// describeFile returns a place with the file that a step will find there.
func (t *tree) describeFile(at place) undoplan.File {
	if at.in == nil {
		return undoplan.File{Version: t.describeVersion(t.Top)}
	}
	return undoplan.File{Path: at.path(), Dir: uint64(at.in.inos[0]), Version: t.describeVersion(at.entry().ino)}
}

func (t *tree) describeVersion(ino lcfs.Ino) undoplan.Version {
	v := undoplan.Version{Ino: uint64(ino)}
	if a := t.readAttr(t.present, ino); a != nil {
		v.Size, v.Mtime, v.Ctime, v.Mode = a.Size, a.Mtime, a.Ctime, a.Mode
	}
	return v
}
