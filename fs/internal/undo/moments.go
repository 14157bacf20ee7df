package undo

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/ops"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	base     = 0    // the index of the oldest moment
	maxDepth = 2048 // directories inside one another; no path that the kernel takes is deeper
)

// Moment is a snapshot, or the present.
type Moment struct {
	diff.Moment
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
}

// moments reads each inode and each directory once. After the first error, all reads find nothing.
type moments struct {
	Config
	ctx      context.Context
	err      error
	present  int // the index of the present
	attrs    map[inodeAt]*ops.Attr
	faulty   map[inodeAt]string // the inodes that cannot be read, with the reason
	listings map[inodeAt]*listing
	compared map[[2]inodeAt]bool
}

// faults are the errors that concern only some files.
var faults = map[lcfs.Kind]string{
	lcfs.AccessDenied: "a snapshot lacks this project",
	lcfs.Corrupt:      "it is damaged",
}

// fetchAttrs reads the attributes of many inodes with few requests.
func (m *moments) fetchAttrs(moment int, inos []lcfs.Ino) {
	var missing []lcfs.Ino
	for _, ino := range inos {
		if _, known := m.attrs[inodeAt{moment, ino}]; !known && ino != 0 {
			m.attrs[inodeAt{moment, ino}], missing = nil, append(missing, ino)
		}
	}
	if m.err != nil || len(missing) == 0 {
		return
	}
	var all map[lcfs.Ino]ops.Attr
	all, m.err = diff.ReadAttrsDespite(m.ctx, m.Moments[moment], missing,
		func(err error) bool { return faults[lcfs.KindOf(err)] != "" },
		func(ino lcfs.Ino, err error) { m.faulty[inodeAt{moment, ino}] = faults[lcfs.KindOf(err)] })
	for ino, a := range all {
		m.attrs[inodeAt{moment, ino}] = &a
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
	if l := m.listings[inodeAt{moment, dir}]; l != nil {
		return l
	}
	l := &listing{entries: map[string]entry{}, nameOf: map[lcfs.Ino]string{}}
	m.listings[inodeAt{moment, dir}] = l
	if m.readAttr(moment, dir) == nil || m.err != nil {
		l.fault = m.faulty[inodeAt{moment, dir}]
		return l
	}
	list, _, err := m.Moments[moment].List(m.ctx, dir)
	if l.fault = faults[lcfs.KindOf(err)]; l.fault == "" {
		m.noteError(moment, err)
	}
	for _, e := range list {
		l.entries[e.Name], l.nameOf[e.Ino] = entry{e.Ino, e.Type == meta.TypeDir>>12}, e.Name
	}
	return l
}

// noteError keeps the first error. Files of the present may go at any time.
func (m *moments) noteError(moment int, err error) {
	if kind := lcfs.KindOf(err); moment != m.present || kind != lcfs.Stale && kind != lcfs.NoAttr {
		m.err = cmp.Or(m.err, err)
	}
}

// locateOld returns the path of an inode that one of the directories has in a snapshot. The result
// is nil if the mount does not show it.
func (m *moments) locateOld(old inodeAt, dirs []lcfs.Ino) *undoplan.File {
	for _, dir := range dirs {
		var names []string
		ino := old.ino
		for ino != m.Top && len(names) <= maxDepth {
			name, ok := m.listDir(old.moment, dir).nameOf[ino]
			if !ok {
				break
			}
			names, ino, dir = append(names, name), dir, m.readAttr(old.moment, dir).Parent
		}
		if ino == m.Top {
			return &undoplan.File{Snapshot: m.Moments[old.moment].Name, Path: joinBackward(names),
				Version: undoplan.Version{Ino: uint64(old.ino)}}
		}
	}
	return nil
}

// hasContentOf reports whether a live file has the type, the bytes and the mtime of an old one,
// which must be readable.
func (m *moments) hasContentOf(ino lcfs.Ino, old inodeAt) bool {
	was, is := m.readAttr(old.moment, old.ino), m.readAttr(m.present, ino)
	if is == nil || (was.Mode^is.Mode)&meta.TypeMask != 0 || was.Size != is.Size ||
		was.Mtime != is.Mtime || was.Rdev != is.Rdev {
		return false
	}
	pair := [2]inodeAt{old, {m.present, ino}}
	if _, known := m.compared[pair]; !known && m.err == nil {
		m.compared[pair], m.err = m.SameContent(m.ctx, old.moment, *was, *is)
	}
	return m.compared[pair]
}

// hasPermissionsOf reports whether a live inode has the mode, the owner and the extended attributes
// of an old one, which must be readable.
func (m *moments) hasPermissionsOf(ino lcfs.Ino, old inodeAt) bool {
	was, is := m.readAttr(old.moment, old.ino), m.readAttr(m.present, ino)
	return is != nil && was.Mode == is.Mode && was.UID == is.UID && was.GID == is.GID &&
		maps.Equal(m.readXattrs(old), m.readXattrs(inodeAt{m.present, ino}))
}

func (m *moments) readXattrs(of inodeAt) map[string]string {
	all, err := diff.ReadXattrs(m.ctx, m.Moments[of.moment], of.ino)
	m.noteError(of.moment, err)
	return all
}

// momentBefore returns the newest snapshot before an edit.
func (m *moments) momentBefore(e *edits.Edit) int {
	i, _ := slices.BinarySearchFunc(m.Moments[:m.present], e.Snapshot+1,
		func(s Moment, number uint64) int { return cmp.Compare(s.Number, number) })
	return max(base, i-1)
}
