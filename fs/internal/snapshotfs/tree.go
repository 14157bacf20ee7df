package snapshotfs

import (
	"context"
	"math"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// lastCookie is the cookie of Latest, the last entry of a listing.
const lastCookie = math.MaxInt64

// Times names an extended attribute of the directory that lists snapshots. Its value is a JSON
// object that maps each snapshot's name to the time it was taken. ListXattr does not show it. The
// names alone do not give the times: people choose some names, and the others use the masters' time
// zone.
const Times = "user.lcfs.times"

// HistoryAttr names a further attribute there. It lists the history in its order, with the brief
// snapshots that Times leaves out; see when.ParseList.
const HistoryAttr = "user.lcfs.history"

// Present is the part of the present volume that a Tree needs.
type Present interface {
	GetAttr(context.Context, lcfs.Ino) (ops.Attr, error)
	GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error)
}

// Tree serves the nodes outside the present. Its methods work like the methods of ops.Volume with
// the same names. They take nodes, and return the inode numbers that programs see.
type Tree struct {
	all    *Snapshots
	now    Present
	views  views
	places places
}

// NewTree returns the snapshots of a volume as a tree. With shared, which may be nil, the nodes
// outlive the process.
func NewTree(all *Snapshots, now Present, shared *handover.Memory) *Tree {
	t := &Tree{all: all, now: now, views: views{shared: shared, all: map[uint64]*view{}, ids: map[viewRoot]uint64{}}}
	t.views.inherit()
	return t
}

// IsHiddenName reports whether name is the hidden name under which directories show their
// snapshots.
func (t *Tree) IsHiddenName(ctx context.Context, name string) bool { return t.all.Hidden(ctx, name) }

// IsOff returns Config.Off. The caller must then give the kernel no node of this tree.
func (t *Tree) IsOff() bool { return t.all.Off() }

// viewedSnapshot is a snapshot as one view shows it.
type viewedSnapshot struct {
	*Snapshot
	viewRoot
	all *Snapshots
}

// inView calls ask with the snapshot and the inode that a node stands for.
func inView[T any](ctx context.Context, t *Tree, node lcfs.Ino,
	ask func(*viewedSnapshot, lcfs.Ino) (T, error)) (T, error) {
	id, ino := splitNode(node)
	e := t.views.find(id)
	s, err := t.all.FindByNumber(ctx, e.number)
	if err != nil {
		return *new(T), err
	}
	return ask(&viewedSnapshot{s, e, t.all}, ino)
}

// shownIno returns the inode number that programs see.
func (v *viewedSnapshot) shownIno(ino lcfs.Ino) lcfs.Ino {
	if v.backup {
		return nodeOf(slotBackup, ino)
	}
	return nodeOf(v.slot(), ino)
}

// translateAttr turns an inode's attributes into those that programs see.
func (v *viewedSnapshot) translateAttr(ctx context.Context, a *ops.Attr) (err error) {
	if a.Ino == 0 {
		return nil
	}
	if v.backup && !a.IsDir() { // tar stores every directory anyway
		a.Ctime, err = v.all.backupCtime(ctx, v.number, a)
	}
	if a.Mode&meta.TypeMask == meta.TypeSymlink {
		a.Trust = 0 // see "Closed files"
	}
	a.Ino = v.shownIno(a.Ino)
	return err
}

// topAttr returns the attributes of the directory at which the view begins.
func (v *viewedSnapshot) topAttr(ctx context.Context) (ops.Attr, error) {
	a, err := v.GetAttr(ctx, v.dir)
	if lcfs.KindOf(err) == lcfs.Stale {
		err = lcfs.E("find snapshot", lcfs.NotFound, err) // the directory was made later
	}
	if err != nil {
		return ops.Attr{}, err
	}
	return a, v.translateAttr(ctx, &a)
}

// NoteLookup returns the node of an inode that was found in a directory of a snapshot. It counts
// one lookup, so the caller must pass the node to the kernel.
func (t *Tree) NoteLookup(parent lcfs.Ino, a *ops.Attr) lcfs.Ino {
	if isHiddenDir(parent) && !a.IsDir() {
		return a.Ino // a link, which belongs to no view
	}
	id, _ := splitNode(parent)
	_, ino := splitNode(a.Ino)
	t.views.countLookup(id)
	return nodeOf(id, ino)
}

// Forget records that the kernel has forgotten some or all of its lookups of a node.
func (t *Tree) Forget(node lcfs.Ino, times uint64) {
	id, _ := splitNode(node)
	t.views.forget(id, times)
}

// Lookup finds a name in a directory of a snapshot.
func (t *Tree) Lookup(ctx context.Context, parent lcfs.Ino, name string) (ops.Attr, error) {
	return inView(ctx, t, parent, func(s *viewedSnapshot, ino lcfs.Ino) (ops.Attr, error) {
		if isHiddenDir(parent) {
			return t.lookupBackup(ctx, s, name)
		}
		a, err := s.Lookup(ctx, ino, name)
		if err == nil {
			t.places.note(s.number, link{ino, name}, a.Ino, nil)
			err = s.translateAttr(ctx, &a)
		}
		return a, err
	})
}

// Enter finds a snapshot in a directory's list of snapshots. It counts one lookup, so the caller
// must pass the node to the kernel.
func (t *Tree) Enter(ctx context.Context, list lcfs.Ino, name string) (a ops.Attr, node lcfs.Ino, err error) {
	s, err := t.all.Find(ctx, name)
	if err != nil {
		return a, 0, err
	}
	_, dir := splitNode(list)
	return t.enterView(ctx, s, viewRoot{number: s.Number, dir: dir})
}

func (t *Tree) enterView(ctx context.Context, s *Snapshot, e viewRoot) (a ops.Attr, node lcfs.Ino, err error) {
	v := viewedSnapshot{s, e, t.all}
	if a, err = v.topAttr(ctx); err != nil {
		return a, 0, err
	}
	id, err := t.views.enter(v.viewRoot)
	return a, nodeOf(id, e.dir), err
}

// GetAttr reads the attributes of a node.
func (t *Tree) GetAttr(ctx context.Context, node lcfs.Ino) (ops.Attr, error) {
	switch slot, ino := splitNode(node); slot {
	case slotList:
		return t.listDirAttr(ctx, ino)
	case slotLink:
		s, kind, err := t.findLink(ctx, ino)
		if err != nil {
			return ops.Attr{}, err
		}
		return s.linkAttr(kind), nil
	}
	if dir := t.dirOfUTCNode(node); dir != 0 {
		return t.utcDirAttr(ctx, dir)
	}
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (ops.Attr, error) {
		if isHiddenDir(node) {
			return s.backupDirAttr(), nil
		}
		a, err := s.GetAttr(ctx, ino)
		if err == nil {
			err = s.translateAttr(ctx, &a)
		}
		return a, err
	})
}

// listDirAttr returns the attributes of the directory that lists the snapshots of dir. A user who
// may read dir may read the list.
func (t *Tree) listDirAttr(ctx context.Context, dir lcfs.Ino) (ops.Attr, error) {
	a, err := t.now.GetAttr(ctx, dir)
	if err != nil {
		return a, err
	}
	a.Ino, a.Mode, a.Nlink = ListNodeOf(dir), meta.TypeDir|a.Mode&0o555, 2
	list, err := t.all.cache.get(ctx, listAge)
	if err == nil && len(list.history) > 0 {
		a.Mtime = list.history[len(list.history)-1].Taken.UnixNano()
		a.Ctime = a.Mtime
	}
	return a, err
}

// Readlink returns the target of a symbolic link.
func (t *Tree) Readlink(ctx context.Context, node lcfs.Ino) ([]byte, error) {
	if slot, ino := splitNode(node); slot == slotLink {
		s, kind, err := t.findLink(ctx, ino)
		if err != nil {
			return nil, err
		}
		return []byte(s.linkTarget(kind)), nil
	}
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) ([]byte, error) {
		target, err := s.Readlink(ctx, ino)
		if s.utc && !staysBelowDir(string(target)) {
			return nil, lcfs.Errorf("read link", lcfs.AccessDenied, "the link may lead out of the snapshot")
		}
		return target, err
	})
}

// OpenDir refuses a directory whose names the snapshot lacks, with Kind AccessDenied. An error of
// Next would come too late: shells take it for the end of the directory, and an incremental tar
// would count the files as stored.
func (t *Tree) OpenDir(ctx context.Context, node lcfs.Ino) error {
	if IsListNode(node) || isHiddenDir(node) {
		return nil
	}
	_, err := inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (none struct{}, err error) {
		return none, s.checkDir(ctx, ino)
	})
	return err
}

// Next reads the next page of a directory.
func (t *Tree) Next(ctx context.Context, node lcfs.Ino, w *metadata.DirCursor) error {
	if IsListNode(node) {
		return t.listSnapshots(ctx, node, w)
	}
	if dir := t.dirOfUTCNode(node); dir != 0 {
		return t.listUTC(ctx, dir, w)
	}
	_, err := inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (none struct{}, err error) {
		if isHiddenDir(node) {
			listBackup(s, w)
			return none, nil
		}
		if err := s.Next(ctx, ino, w); err != nil {
			return none, err
		}
		for i := range w.Page {
			w.Page[i].Ino = s.shownIno(w.Page[i].Ino)
		}
		w.Parent = s.shownIno(w.Parent)
		return none, nil
	})
	return err
}

// listContaining returns the snapshots that contain a directory of the present.
func (t *Tree) listContaining(ctx context.Context, dir lcfs.Ino) ([]Info, error) {
	a, err := t.now.GetAttr(ctx, dir)
	if err != nil {
		return nil, err
	}
	return t.all.listContaining(ctx, &a)
}

// dirEntry returns the entry for a snapshot of dir in a listing.
func (i *Info) dirEntry(name string, dir lcfs.Ino) metadata.Entry {
	return metadata.Entry{Name: name, Ino: nodeOf(i.slot(), dir), Type: meta.TypeDir >> 12, Cookie: i.Number + 2}
}

func (t *Tree) listSnapshots(ctx context.Context, node lcfs.Ino, w *metadata.DirCursor) error {
	_, ino := splitNode(node)
	there, err := t.listContaining(ctx, ino)
	if err != nil {
		return err
	}
	*w = metadata.DirCursor{End: true, Parent: ino}
	for _, i := range there {
		w.Page = append(w.Page, i.dirEntry(i.Name, ino))
	}
	there = slices.DeleteFunc(there, Info.IsBrief)
	if len(there) > 0 {
		latest := there[len(there)-1].linkAttr(linkToName)
		w.Page = append(w.Page, metadata.Entry{Name: Latest, Ino: latest.Ino, Type: meta.TypeSymlink >> 12,
			Cookie: lastCookie})
	}
	return nil
}

// Present returns the current attributes of the entries of a listing. For a list of snapshots it
// returns only the inode numbers, because reading every snapshot would take long.
func (t *Tree) Present(ctx context.Context, dir lcfs.Ino, part []metadata.Entry) ([]ops.Attr, error) {
	if IsListNode(dir) || isHiddenDir(dir) {
		attrs := make([]ops.Attr, len(part))
		for i := range part {
			attrs[i].Ino = part[i].Ino
		}
		return attrs, nil
	}
	return inView(ctx, t, dir, func(s *viewedSnapshot, ino lcfs.Ino) ([]ops.Attr, error) {
		attrs, err := s.Present(ctx, ino, part)
		t.places.noteListing(s.number, ino, part, attrs)
		for i := 0; i < len(attrs) && err == nil; i++ {
			err = s.translateAttr(ctx, &attrs[i])
		}
		return attrs, err
	})
}

// GetXattr returns an extended attribute.
func (t *Tree) GetXattr(ctx context.Context, node lcfs.Ino, name string) ([]byte, error) {
	switch slot, ino := splitNode(node); {
	case slot == slotList && name == "system.posix_acl_access": // the list has the permissions of its directory
		return t.now.GetXattr(ctx, ino, name)
	case slot == slotList && name == Times:
		return t.all.timesJSON(ctx)
	case slot == slotList && name == HistoryAttr:
		return t.all.formatHistory(ctx)
	case slot > slots || isHiddenDir(node):
		return nil, lcfs.E("get attribute", lcfs.NoAttr, nil)
	}
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) ([]byte, error) {
		return s.GetXattr(ctx, ino, name)
	})
}

// ListXattr returns the names of all extended attributes.
func (t *Tree) ListXattr(ctx context.Context, node lcfs.Ino) ([]string, error) {
	if slot, _ := splitNode(node); slot > slots || isHiddenDir(node) {
		return nil, nil
	}
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) ([]string, error) {
		return s.ListXattr(ctx, ino)
	})
}

// Read reads from a file.
func (t *Tree) Read(ctx context.Context, node lcfs.Ino, off int64, dst []byte) (int, error) {
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (int, error) {
		return s.Read(ctx, ops.File{Ino: ino}, off, dst)
	})
}

// Extents returns the extents of a file that overlap r, and the file's size.
func (t *Tree) Extents(ctx context.Context, node lcfs.Ino, r lcfs.Range) (list []meta.Extent, size int64, err error) {
	size, err = inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (size int64, err error) {
		list, size, err = s.files.Extents(ctx, ino, r)
		return size, err
	})
	return list, size, err
}

// Seek finds the next data or hole at or after off.
func (t *Tree) Seek(ctx context.Context, node lcfs.Ino, off int64, hole bool) (int64, error) {
	return inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (int64, error) {
		return s.Seek(ctx, ino, off, hole)
	})
}
