package undo

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	base     = 0    // the index of the oldest moment
	maxDepth = 2048 // directories inside one another; no path that the kernel takes is deeper
	// The snapshots after the base may be many. Their listings have at most so many names together.
	maxLaterNames = 100_000
	attrsAtOnce   = 1000
)

// Tree has the files of a snapshot, or of the present.
type Tree interface {
	diff.Moment
	Lookup(ctx context.Context, dir lcfs.Ino, name string) (ops.Attr, error)
}

// Moment is a snapshot, or the present.
type Moment struct {
	Name   string
	Number uint64
}

// inodeAt is an inode at the moment with this index.
type inodeAt struct {
	moment int
	ino    lcfs.Ino
}

// entry is the inode under a name. The zero entry stands for a free name.
type entry struct {
	ino   lcfs.Ino
	isDir bool
}

// listing has the names in a directory, or the reason for which they cannot be read.
type listing struct {
	entries map[string]entry
	nameOf  map[lcfs.Ino]string
	fault   string
	partial bool // it has only the names that lookUp was asked for
}

// moments reads each inode once, and each directory of the base and of the present. After the first
// error, all reads find nothing.
type moments struct {
	Config
	ctx        context.Context
	err        error
	present    int // the index of the present
	attrs      map[inodeAt]*ops.Attr
	faulty     map[inodeAt]string // the inodes that cannot be read, with the reason
	listings   map[inodeAt]*listing
	laterNames int // in the listings of other moments than those two
	compared   map[[2]inodeAt]bool
}

func newMoments(ctx context.Context, cfg Config) *moments {
	return &moments{Config: cfg, ctx: ctx, present: len(cfg.Moments) - 1, attrs: map[inodeAt]*ops.Attr{},
		faulty: map[inodeAt]string{}, listings: map[inodeAt]*listing{}, compared: map[[2]inodeAt]bool{}}
}

// faults are the errors that concern only some files.
var faults = map[lcfs.Kind]string{
	lcfs.AccessDenied: "a snapshot lacks this project",
	lcfs.Corrupt:      "it is damaged",
}

// openTree returns nil after an error.
func (m *moments) openTree(moment int) (tree Tree) {
	if m.err == nil {
		tree, m.err = m.Open(m.ctx, m.Moments[moment].Number)
	}
	if m.err != nil {
		return nil
	}
	return tree
}

// fetchAttrs reads the attributes of many inodes with few requests.
func (m *moments) fetchAttrs(moment int, inos []lcfs.Ino) {
	var missing []lcfs.Ino
	for _, ino := range inos {
		if _, known := m.attrs[inodeAt{moment, ino}]; !known && ino != 0 {
			m.attrs[inodeAt{moment, ino}], missing = nil, append(missing, ino)
		}
	}
	for part := range slices.Chunk(missing, attrsAtOnce) {
		tree := m.openTree(moment)
		if tree == nil {
			return
		}
		var all map[lcfs.Ino]ops.Attr
		all, m.err = diff.ReadAttrsDespite(m.ctx, tree, part,
			func(err error) bool { return faults[lcfs.KindOf(err)] != "" },
			func(ino lcfs.Ino, err error) { m.faulty[inodeAt{moment, ino}] = faults[lcfs.KindOf(err)] })
		for ino, a := range all {
			a.Auth = nil // it would keep the masters' whole message in memory
			m.attrs[inodeAt{moment, ino}] = &a
		}
	}
}

// fetchAll is fetchAttrs for several moments.
func (m *moments) fetchAll(list []inodeAt) {
	needed := make([][]lcfs.Ino, len(m.Moments))
	for _, of := range list {
		needed[of.moment] = append(needed[of.moment], of.ino)
	}
	for moment, inos := range needed {
		m.fetchAttrs(moment, inos)
	}
}

// readAttr returns nil unless the inode has a name at the moment, and can be read.
func (m *moments) readAttr(moment int, ino lcfs.Ino) *ops.Attr {
	m.fetchAttrs(moment, []lcfs.Ino{ino})
	return m.attrs[inodeAt{moment, ino}]
}

func (m *moments) isAlive(ino lcfs.Ino) bool { return m.readAttr(m.present, ino) != nil }

// isNew reports whether an inode is known to be younger than the base.
func (m *moments) isNew(ino lcfs.Ino) bool {
	return m.readAttr(base, ino) == nil && m.faulty[inodeAt{base, ino}] == ""
}

// listDir returns no names for a directory that does not exist at the moment.
func (m *moments) listDir(moment int, dir lcfs.Ino) *listing {
	if l := m.listings[inodeAt{moment, dir}]; l != nil && !l.partial {
		return l
	}
	l := m.beginListing(moment, dir)
	a, tree := m.readAttr(moment, dir), m.openTree(moment)
	if a == nil || tree == nil {
		l.fault = m.faulty[inodeAt{moment, dir}]
		return l
	}
	list, _, err := tree.List(m.ctx, dir)
	l.fault = m.noteFault(moment, err)
	for _, e := range list {
		m.addName(moment, l, e.Name, entry{e.Ino, e.Type == meta.TypeDir>>12})
	}
	return l
}

func (m *moments) isLater(moment int) bool { return moment != base && moment != m.present }

func (m *moments) beginListing(moment int, dir lcfs.Ino) *listing {
	if m.laterNames > maxLaterNames && m.isLater(moment) {
		maps.DeleteFunc(m.listings, func(of inodeAt, _ *listing) bool { return m.isLater(of.moment) })
		m.laterNames = 0
	}
	l := &listing{entries: map[string]entry{}, nameOf: map[lcfs.Ino]string{}}
	m.listings[inodeAt{moment, dir}] = l
	return l
}

func (m *moments) addName(moment int, l *listing, name string, e entry) {
	if l.entries[name], l.nameOf[e.ino] = e, name; m.isLater(moment) {
		m.laterNames++
	}
}

// lookUp returns the inode under a name. In a later snapshot, it lists a large directory only after
// many calls. So the cost follows the changes, however many snapshots they are spread over.
func (m *moments) lookUp(moment int, dir lcfs.Ino, name string) entry {
	const smallDir, namesPerLookup = 16, 8 // a lookup costs about as much as so many listed names
	l, size := m.listings[inodeAt{moment, dir}], 0
	for _, end := range []int{base, m.present} {
		if known := m.listings[inodeAt{end, dir}]; known != nil {
			size = max(size, len(known.entries))
		}
	}
	if l == nil && m.isLater(moment) {
		l = m.beginListing(moment, dir)
		l.partial = true
		if size > smallDir {
			m.prefetchNames(moment, dir, l)
		}
	}
	if l == nil || !l.partial {
		return m.listDir(moment, dir).entries[name]
	}
	if e, known := l.entries[name]; known {
		return e
	}
	tree := m.openTree(moment)
	if size <= smallDir+namesPerLookup*len(l.entries) || m.readAttr(moment, dir) == nil || tree == nil {
		return m.listDir(moment, dir).entries[name]
	}
	a, err := tree.Lookup(m.ctx, dir, name)
	if lcfs.KindOf(err) != lcfs.NotFound {
		m.noteFault(moment, err)
	}
	m.addName(moment, l, name, entry{a.Ino, a.IsDir()})
	return l.entries[name]
}

// batchTree is a Tree that can look up many names with one request.
type batchTree interface {
	Present(ctx context.Context, dir lcfs.Ino, names []metadata.Entry) ([]ops.Attr, error)
}

// prefetchNames adds to a partial listing the likely names of the inodes that were read at its
// moment. The walk jumps between more snapshots than stay open, so each single lookup would also
// read the directory again. An error is left to these lookups.
func (m *moments) prefetchNames(moment int, dir lcfs.Ino, l *listing) {
	tree, canBatch := m.openTree(moment).(batchTree)
	if !canBatch {
		return
	}
	likely := map[metadata.Entry]bool{}
	for _, end := range []int{base, m.present} {
		known := cmp.Or(m.listings[inodeAt{end, dir}], &listing{})
		for name, e := range known.entries {
			if m.attrs[inodeAt{moment, e.ino}] != nil && len(likely) < attrsAtOnce {
				likely[metadata.Entry{Name: name}] = true
			}
		}
	}
	names := slices.Collect(maps.Keys(likely))
	if len(names) == 0 {
		return
	}
	found, err := tree.Present(m.ctx, dir, names)
	if err != nil {
		return
	}
	for i, a := range found {
		if a.Mode != 0 { // otherwise the name is free, or its inode is damaged
			m.addName(moment, l, names[i].Name, entry{a.Ino, a.IsDir()})
		}
	}
}

// noteFault returns the reason for an error that concerns only some files, and notes any other.
func (m *moments) noteFault(moment int, err error) (fault string) {
	if fault = faults[lcfs.KindOf(err)]; fault == "" {
		m.noteError(moment, err)
	}
	return fault
}

// noteError keeps the first error. Files of the present may go at any time.
func (m *moments) noteError(moment int, err error) {
	if kind := lcfs.KindOf(err); moment != m.present || kind != lcfs.Stale && kind != lcfs.NoAttr {
		m.err = cmp.Or(m.err, err)
	}
}

// hasContentOf reports whether a live file has the type, the bytes and the mtime of an old one,
// which must be readable.
func (m *moments) hasContentOf(ino lcfs.Ino, old inodeAt) bool {
	return m.haveSameContent(old, inodeAt{m.present, ino})
}

func (m *moments) haveSameContent(old, later inodeAt) bool {
	was, is := m.readAttr(old.moment, old.ino), m.readAttr(later.moment, later.ino)
	if is == nil || (was.Mode^is.Mode)&meta.TypeMask != 0 || was.Size != is.Size ||
		was.Mtime != is.Mtime || was.Rdev != is.Rdev {
		return false
	}
	pair := [2]inodeAt{old, later}
	if _, known := m.compared[pair]; !known && m.err == nil {
		numbers := [2]uint64{m.Moments[old.moment].Number, m.Moments[later.moment].Number}
		m.compared[pair], m.err = m.SameContent(m.ctx, numbers, [2]ops.Attr{*was, *is})
	}
	return m.compared[pair]
}

// haveSamePermissions compares the mode, the owner and the extended attributes of two inodes. The
// old one must be readable.
func (m *moments) haveSamePermissions(old, later inodeAt) bool {
	was, is := m.readAttr(old.moment, old.ino), m.readAttr(later.moment, later.ino)
	return is != nil && was.Mode == is.Mode && was.UID == is.UID && was.GID == is.GID &&
		maps.Equal(m.readXattrs(old), m.readXattrs(later))
}

func (m *moments) readXattrs(of inodeAt) map[string]string {
	tree := m.openTree(of.moment)
	if tree == nil {
		return nil
	}
	all, err := diff.ReadXattrs(m.ctx, tree, of.ino)
	m.noteError(of.moment, err)
	return all
}

// momentBefore returns the newest snapshot before an edit.
func (m *moments) momentBefore(e *edits.Edit) int {
	i, _ := slices.BinarySearchFunc(m.Moments[:m.present], e.Snapshot+1,
		func(s Moment, number uint64) int { return cmp.Compare(s.Number, number) })
	return max(base, i-1)
}
