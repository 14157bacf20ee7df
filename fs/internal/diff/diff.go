package diff

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Moment is the present volume or a snapshot of it.
type Moment interface {
	// Attrs reads the attributes of many inodes. Inodes that do not exist are left out.
	Attrs(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]ops.Attr, error)
	// List returns a directory's names in any order.
	List(ctx context.Context, dir lcfs.Ino) (list []metadata.Entry, parent lcfs.Ino, err error)
	ListXattr(ctx context.Context, ino lcfs.Ino) (names []string, err error)
	GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error)
}

// SameBytes reports whether a regular file has the same bytes at both moments, at which it has the
// same size.
type SameBytes func(context.Context, ops.Attr) (bool, error)

// The values of Change.What.
const (
	Added   = "added"
	Removed = "removed"
	Moved   = "moved"
	Changed = "changed" // its content or its attributes
	Unknown = "unknown" // a snapshot lacks the content of this directory, the top of a project
)

// Change is one file or directory that differs.
type Change struct {
	What    string `json:"change"`
	Path    string `json:"path"`           // the new path; for Removed, the old path
	From    string `json:"from,omitempty"` // for Moved: the old path
	Dir     bool   `json:"directory,omitempty"`
	Changed bool   `json:"changed,omitempty"` // for Moved: the file has also changed
}

const page = 1000 // inodes requested at a time

// unmatchedName is a name that exists at only one moment, or has another inode at the other moment.
type unmatchedName struct {
	path  string
	ino   lcfs.Ino
	dir   bool
	whole bool // a directory whose names were added to the lists, too
}

type comparison struct {
	moments   [2]Moment
	sameBytes SameBytes
	changed   map[lcfs.Ino]struct{}
	visit     map[lcfs.Ino]struct{} // directories with a change below them; nil: search all
	only      [2][]unmatchedName    // names that exist only before, and only after
	out       []Change
}

// Compare returns the differences between two moments below a directory, sorted by their paths,
// which are relative to it. dirs has the directory's inode at each moment, or 0 where it does not
// exist. changed must include every inode whose record, content or names differ.
func Compare(ctx context.Context, before, after Moment, sameBytes SameBytes, changed map[lcfs.Ino]struct{},
	dirs [2]lcfs.Ino) ([]Change, error) {
	c := &comparison{moments: [2]Moment{before, after}, sameBytes: sameBytes, changed: changed,
		visit: map[lcfs.Ino]struct{}{}}
	if err := c.planSearch(ctx); err != nil {
		return nil, err
	}
	if err := c.compareDirs(ctx, "", dirs); err != nil {
		return nil, err
	}
	if err := c.matchNames(ctx); err != nil {
		return nil, err
	}
	slices.SortFunc(c.out, func(a, b Change) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.What, b.What))
	})
	return c.out, nil
}

// ReadAttrs reads the attributes of the inodes that have a name. It skips unlinked inodes, which
// may still be open or await deletion, and the inodes that a snapshot lacks.
func ReadAttrs(ctx context.Context, m Moment, inos ...lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	return ReadAttrsDespite(ctx, m, inos, IsOmitted, func(lcfs.Ino, error) {})
}

// ReadAttrsDespite is ReadAttrs, but calls skip for each inode whose error it tolerates.
func ReadAttrsDespite(ctx context.Context, m Moment, inos []lcfs.Ino, tolerates func(error) bool,
	skip func(lcfs.Ino, error)) (map[lcfs.Ino]ops.Attr, error) {
	all := map[lcfs.Ino]ops.Attr{}
	for todo := slices.Collect(slices.Chunk(inos, page)); len(todo) > 0; todo = todo[1:] {
		part := todo[0]
		switch attrs, err := m.Attrs(ctx, part); {
		case err == nil:
			maps.Copy(all, attrs)
		case !tolerates(err):
			return nil, err
		case len(part) > 1: // the masters refuse the whole request
			todo = append(todo, part[:len(part)/2], part[len(part)/2:])
		default:
			skip(part[0], err)
		}
	}
	maps.DeleteFunc(all, func(_ lcfs.Ino, a ops.Attr) bool { return a.Nlink == 0 })
	return all, nil
}

func (c *comparison) readAttrs(ctx context.Context, moment int, inos ...lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	return ReadAttrs(ctx, c.moments[moment], inos...)
}

// IsOmitted reports whether a read has failed because a snapshot lacks the project.
func IsOmitted(err error) bool { return lcfs.KindOf(err) == lcfs.AccessDenied }

// planSearch finds the directories to search.
func (c *comparison) planSearch(ctx context.Context) error {
	files := map[lcfs.Ino][]lcfs.Ino{} // changed files, by the directory in which they were created
	for part := range slices.Chunk(slices.Collect(maps.Keys(c.changed)), page) {
		was, err := c.readAttrs(ctx, 0, part...)
		if err != nil {
			return err
		}
		is, err := c.readAttrs(ctx, 1, part...)
		if err != nil {
			return err
		}
		for _, ino := range part {
			a, before := was[ino]
			b, after := is[ino]
			if before && after && !a.IsDir() {
				if max(a.Nlink, b.Nlink) > 1 { // its other names may be anywhere
					c.visit = nil
					return nil
				}
				files[b.Parent] = append(files[b.Parent], ino)
			}
			for i, there := range []bool{before && a.IsDir(), after && b.IsDir()} {
				if there {
					if err := c.markAncestors(ctx, i, ino); err != nil {
						return err
					}
				}
			}
		}
	}
	for home, inos := range files {
		if found, err := c.dirHasAll(ctx, home, inos); err != nil {
			return err
		} else if !found {
			c.visit = nil
			return nil
		}
		if err := c.markAncestors(ctx, 1, home); err != nil {
			return err
		}
	}
	return nil
}

// dirHasAll reports whether all these files have names in a directory, after the changes.
func (c *comparison) dirHasAll(ctx context.Context, dir lcfs.Ino, inos []lcfs.Ino) (bool, error) {
	list, _, err := c.moments[1].List(ctx, dir)
	if lcfs.KindOf(err) == lcfs.Stale || IsOmitted(err) {
		return false, nil
	}
	there := map[lcfs.Ino]struct{}{}
	for _, e := range list {
		there[e.Ino] = struct{}{}
	}
	for _, ino := range inos {
		if _, ok := there[ino]; !ok {
			return false, err
		}
	}
	return true, err
}

// markAncestors adds a directory, and its ancestors at the given moment, to the directories to
// search.
func (c *comparison) markAncestors(ctx context.Context, moment int, dir lcfs.Ino) error {
	for dir != 0 {
		if _, done := c.visit[dir]; done {
			return nil
		}
		c.visit[dir] = struct{}{}
		a, err := c.readAttrs(ctx, moment, dir)
		if err != nil {
			return err
		}
		dir = a[dir].Parent // the root is its own parent
	}
	return nil
}

func (c *comparison) mustVisit(dir lcfs.Ino) bool {
	_, ok := c.visit[dir]
	return ok || c.visit == nil
}

// compareDirs compares the directories that have the same path at the two moments; one of them may
// be 0 for none. path is empty or ends with a slash.
func (c *comparison) compareDirs(ctx context.Context, path string, dirs [2]lcfs.Ino) error {
	var lists [2]map[string]metadata.Entry
	for i, m := range c.moments {
		if dirs[i] == 0 {
			continue
		}
		list, _, err := m.List(ctx, dirs[i])
		if IsOmitted(err) && path != "" {
			c.out = append(c.out, Change{What: Unknown, Path: path[:len(path)-1], Dir: true})
			return nil
		}
		if err != nil {
			return err
		}
		lists[i] = make(map[string]metadata.Entry, len(list))
		for _, e := range list {
			lists[i][e.Name] = e
		}
	}
	var both []metadata.Entry
	for i, list := range lists {
		for _, e := range list {
			if other, ok := lists[1-i][e.Name]; !ok || other.Ino != e.Ino {
				c.only[i] = append(c.only[i], unmatchedName{path: path + e.Name, ino: e.Ino, dir: isDir(&e)})
			} else if i == 0 {
				both = append(both, e)
			}
		}
	}
	for _, e := range both {
		if err := c.compareInode(ctx, path+e.Name, "", e.Ino, isDir(&e)); err != nil {
			return err
		}
	}
	return nil
}

func isDir(e *metadata.Entry) bool { return e.Type == meta.TypeDir>>12 }

// compareInode compares an inode that exists at both moments. from is its old path if it has moved.
func (c *comparison) compareInode(ctx context.Context, path, from string, ino lcfs.Ino, dir bool) error {
	differs := false
	if _, may := c.changed[ino]; may {
		var err error
		if differs, err = HasChanged(ctx, c.moments[0], c.moments[1], c.sameBytes, ino); err != nil {
			return err
		}
	}
	if from != "" {
		c.out = append(c.out, Change{What: Moved, Path: path, From: from, Dir: dir, Changed: differs})
	} else if differs {
		c.out = append(c.out, Change{What: Changed, Path: path, Dir: dir})
	}
	if dir && c.mustVisit(ino) {
		return c.compareDirs(ctx, path+"/", [2]lcfs.Ino{ino, ino})
	}
	return nil
}

// HasChanged reports whether an inode itself has changed. Its location does not count, nor do the
// names in a directory.
func HasChanged(ctx context.Context, before, after Moment, sameBytes SameBytes, ino lcfs.Ino) (bool, error) {
	moments := [2]Moment{before, after}
	var attrs [2]ops.Attr
	for i, m := range moments {
		a, err := ReadAttrs(ctx, m, ino)
		if err != nil {
			return false, err
		}
		attrs[i] = a[ino]
	}
	a, b := &attrs[0], &attrs[1]
	if a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || a.Size != b.Size || !a.IsDir() && a.Mtime != b.Mtime {
		return true, nil
	}
	if same, err := haveSameXattrs(ctx, moments, ino); err != nil || !same {
		return true, err
	}
	if !a.IsFile() || a.Ctime == b.Ctime {
		return false, nil
	}
	same, err := sameBytes(ctx, *a) // a program may have set the mtime back
	return !same, err
}

func haveSameXattrs(ctx context.Context, moments [2]Moment, ino lcfs.Ino) (bool, error) {
	was, err := ReadXattrs(ctx, moments[0], ino)
	if err != nil {
		return false, err
	}
	is, err := ReadXattrs(ctx, moments[1], ino)
	return maps.Equal(was, is), err
}

// ReadXattrs returns the extended attributes of an inode.
func ReadXattrs(ctx context.Context, m Moment, ino lcfs.Ino) (map[string]string, error) {
	names, err := m.ListXattr(ctx, ino)
	values := map[string]string{}
	for _, name := range names {
		value, err := m.GetXattr(ctx, ino, name)
		if err != nil {
			return nil, err
		}
		values[name] = string(value)
	}
	return values, err
}

// matchNames finds the moves among the names that exist at only one moment. It reports the
// remaining names as added or removed.
func (c *comparison) matchNames(ctx context.Context) error {
	for {
		moved, err := c.takeMoves(ctx)
		if err != nil {
			return err
		}
		more := false
		for i := range c.only {
			found, err := c.expandDirs(ctx, i)
			if err != nil {
				return err
			}
			more = more || found
		}
		if !moved && !more {
			break
		}
	}
	there := map[string]bool{} // whether the name stood for a directory
	for _, n := range c.only[0] {
		there[n.path] = n.dir
	}
	for _, n := range c.only[1] {
		if dir, ok := there[n.path]; ok && !dir && !n.dir { // another file has replaced the old one
			delete(there, n.path)
			c.out = append(c.out, Change{What: Changed, Path: n.path})
		} else {
			c.out = append(c.out, Change{What: Added, Path: n.path, Dir: n.dir})
		}
	}
	for _, n := range c.only[0] {
		if _, ok := there[n.path]; ok {
			c.out = append(c.out, Change{What: Removed, Path: n.path, Dir: n.dir})
		}
	}
	return nil
}

// takeMoves removes from the lists each pair of names with the same inode, and reports whether it
// found any.
func (c *comparison) takeMoves(ctx context.Context) (found bool, err error) {
	was := map[lcfs.Ino][]unmatchedName{}
	for _, n := range c.only[0] {
		was[n.ino] = append(was[n.ino], n)
	}
	after := c.only[1]
	c.only[0], c.only[1] = nil, nil
	for _, n := range after {
		from := was[n.ino]
		if len(from) == 0 || n.whole || from[0].whole {
			c.only[1] = append(c.only[1], n)
			continue
		}
		was[n.ino], found = from[1:], true
		if err := c.compareInode(ctx, n.path, from[0].path, n.ino, n.dir); err != nil {
			return found, err
		}
	}
	for _, left := range was {
		c.only[0] = append(c.only[0], left...)
	}
	return found, nil
}

// expandDirs adds to the lists the content of directories that exist at only one moment, and
// reports whether it found any. It skips a directory that exists at both moments: that directory
// was moved, within the compared tree or across its border.
func (c *comparison) expandDirs(ctx context.Context, moment int) (found bool, err error) {
	for i := 0; i < len(c.only[moment]); i++ {
		n := c.only[moment][i]
		if !n.dir || n.whole {
			continue
		}
		other, err := c.readAttrs(ctx, 1-moment, n.ino)
		if err != nil {
			return found, err
		}
		if _, ok := other[n.ino]; ok {
			continue
		}
		list, _, err := c.moments[moment].List(ctx, n.ino)
		if IsOmitted(err) {
			c.out = append(c.out, Change{What: Unknown, Path: n.path, Dir: true})
		} else if err != nil {
			return found, err
		}
		c.only[moment][i].whole, found = true, true
		for _, e := range list {
			c.only[moment] = append(c.only[moment],
				unmatchedName{path: n.path + "/" + e.Name, ino: e.Ino, dir: isDir(&e)})
		}
	}
	return found, nil
}
