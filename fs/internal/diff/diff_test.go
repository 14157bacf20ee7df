package diff

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// tree is a volume in maps.
type tree struct {
	inodes map[lcfs.Ino]meta.Inode
	names  map[lcfs.Ino]map[string]lcfs.Ino
}

func (t *tree) Attrs(_ context.Context, inos []lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	out := map[lcfs.Ino]ops.Attr{}
	for _, ino := range inos {
		if n, ok := t.inodes[ino]; ok {
			out[ino] = ops.Attr{Inode: n}
		}
	}
	return out, nil
}

func (t *tree) List(_ context.Context, dir lcfs.Ino) (list []metadata.Entry, parent lcfs.Ino, err error) {
	if _, ok := t.inodes[dir]; !ok {
		return nil, 0, &lcfs.Error{Kind: lcfs.Stale}
	}
	for name, ino := range t.names[dir] {
		list = append(list, metadata.Entry{Name: name, Ino: ino, Type: uint8(t.inodes[ino].Mode >> 12)})
	}
	return list, t.inodes[dir].Parent, nil
}

func (t *tree) ListXattr(context.Context, lcfs.Ino) ([]string, error)      { return nil, nil }
func (t *tree) GetXattr(context.Context, lcfs.Ino, string) ([]byte, error) { return nil, nil }

func (t *tree) clone() *tree {
	c := &tree{maps.Clone(t.inodes), map[lcfs.Ino]map[string]lcfs.Ino{}}
	for dir, list := range t.names {
		c.names[dir] = maps.Clone(list)
	}
	return c
}

// paths returns the inode behind each path.
func (t *tree) paths() map[string]lcfs.Ino {
	out := map[string]lcfs.Ino{}
	var walk func(string, lcfs.Ino)
	walk = func(path string, dir lcfs.Ino) {
		for name, ino := range t.names[dir] {
			out[path+name] = ino
			walk(path+name+"/", ino)
		}
	}
	walk("", lcfs.RootIno)
	return out
}

// pickEntry picks a directory, or something else, with where it stands; 0: there is none.
func (t *tree) pickEntry(rnd *rand.Rand, dir bool) (parent lcfs.Ino, name string, ino lcfs.Ino) {
	paths := t.paths()
	var fit []string
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		if n := t.inodes[paths[path]]; n.IsDir() == dir {
			fit = append(fit, path)
		}
	}
	if len(fit) == 0 {
		return 0, "", 0
	}
	path := fit[rnd.IntN(len(fit))]
	at := strings.LastIndex(path, "/")
	if parent = lcfs.RootIno; at > 0 {
		parent = paths[path[:at]]
	}
	return parent, path[at+1:], paths[path]
}

// changeRandomly does something at random, and notes which inodes that changes.
func (t *tree) changeRandomly(rnd *rand.Rand, changed map[lcfs.Ino]struct{}, now int64) {
	_, _, into := t.pickEntry(rnd, true)
	if into == 0 || rnd.IntN(3) == 0 {
		into = lcfs.RootIno
	}
	name := fmt.Sprint("n", rnd.IntN(8))
	parent, old, ino := t.pickEntry(rnd, rnd.IntN(4) == 0)
	n := t.inodes[ino]
	switch what := rnd.IntN(6); {
	case what < 2 && t.names[into][name] == 0:
		parent, ino = into, lcfs.Ino(now+10)
		n = meta.Inode{Ino: ino, Mode: meta.TypeFile, Parent: into, Nlink: 1}
		if rnd.IntN(3) == 0 {
			n.Mode, t.names[ino] = meta.TypeDir, map[string]lcfs.Ino{}
		}
		t.names[into][name] = ino
	case what < 2 || ino == 0:
		return
	case what == 2 && n.IsFile():
		n.Mtime, parent, into = now, ino, ino
	case what == 3 && len(t.names[ino]) == 0:
		delete(t.names[parent], old)
		delete(t.names, ino)
		if n.Nlink--; n.Nlink == 0 {
			n = meta.Inode{}
		}
	case what == 5 && n.IsFile() && t.names[into][name] == 0 && rnd.IntN(2) == 0:
		t.names[into][name], n.Nlink, parent = ino, n.Nlink+1, into
	case what == 4 && t.names[into][name] == 0 && !t.isWithin(into, ino):
		delete(t.names[parent], old)
		t.names[into][name] = ino
		if n.IsDir() {
			n.Parent = into
		}
	default:
		return
	}
	if t.inodes[ino] = n; n.Ino == 0 {
		delete(t.inodes, ino)
	}
	changed[parent], changed[into], changed[ino] = struct{}{}, struct{}{}, struct{}{}
}

// isWithin reports whether a directory lies in another, or is it.
func (t *tree) isWithin(dir, in lcfs.Ino) bool {
	for ; dir > lcfs.RootIno; dir = t.inodes[dir].Parent {
		if dir == in {
			return true
		}
	}
	return false
}

// TestCompare compares random trees: what is said explains every path that is there only before or
// after, and every file with another content, and is the same as if all directories had been looked
// into.
func TestCompare(t *testing.T) {
	for seed := range uint64(400) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		before := &tree{map[lcfs.Ino]meta.Inode{lcfs.RootIno: {Ino: lcfs.RootIno, Mode: meta.TypeDir, Nlink: 2}},
			map[lcfs.Ino]map[string]lcfs.Ino{lcfs.RootIno: {}}}
		now := int64(0)
		for ; now < 60; now++ {
			before.changeRandomly(rnd, map[lcfs.Ino]struct{}{}, now)
		}
		after, changed := before.clone(), map[lcfs.Ino]struct{}{}
		for range rnd.IntN(12) {
			now++
			after.changeRandomly(rnd, changed, now)
		}
		got := compareTrees(t, before, after, Search{changed: changed}, lcfs.RootIno)
		_, _, dir := before.pickEntry(rnd, true)
		for _, below := range []lcfs.Ino{lcfs.RootIno, dir} {
			if after.names[below] != nil {
				checkSearches(t, seed, &fakeMaster{trees: [2]*tree{after, before}, changed: changed}, below)
			}
		}
		checkChangesExplain(t, seed, before, after, got)
		if t.Failed() {
			return
		}
	}
}

// checkChangesExplain checks that changes name all that differs.
func checkChangesExplain(t *testing.T, seed uint64, before, after *tree, changes []Change) {
	t.Helper()
	said := map[string]bool{}
	for _, c := range changes {
		said[c.Path] = said[c.Path] || c.What == Changed || c.What == Added || c.Changed
	}
	want := after.paths()
	was := before.paths()
	for path, ino := range want {
		b, a := before.inodes[ino], after.inodes[ino]
		if was[path] == ino && a.IsFile() && a.Mtime != b.Mtime && !said[path] {
			t.Errorf("seed %d: %s was changed: %v", seed, path, changes)
		}
		if _, there := was[path]; !there && !isCovered(path, changes, func(c Change) string { return c.Path }) {
			t.Errorf("seed %d: %s is new: %v", seed, path, changes)
		}
	}
	for path := range was {
		if _, there := want[path]; !there && !isCovered(path, changes, func(c Change) string {
			if c.What == Moved {
				return c.From
			}
			return c.Path
		}) {
			t.Errorf("seed %d: %s has gone: %v", seed, path, changes)
		}
	}
	if reflect.DeepEqual(was, want) && slices.ContainsFunc(changes, func(c Change) bool { return c.What != Changed }) {
		t.Errorf("seed %d: all names are the same: %v", seed, changes)
	}
}

// isCovered reports whether a path, or a directory above it, is that of a change.
func isCovered(path string, changes []Change, of func(Change) string) bool {
	return slices.ContainsFunc(changes, func(c Change) bool {
		return path == of(c) || c.Dir && strings.HasPrefix(path, of(c)+"/")
	})
}
