package snapshotfs

import (
	"context"
	"math"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Latest is the name of the link to the newest snapshot, beside the snapshots of a directory.
const Latest = "latest"

// Times names an extended attribute of the directory that lists snapshots. Its value is a JSON
// object that maps each snapshot's name to the time it was taken. ListXattr does not show it. The
// names alone do not give the times: people choose some names, and the others use the masters' time
// zone.
const Times = "user.lcfs.times"

// Present is the part of the present volume that a Tree needs.
type Present interface {
	GetAttr(context.Context, lcfs.Ino) (ops.Attr, error)
	GetXattr(ctx context.Context, ino lcfs.Ino, name string) ([]byte, error)
}

// Tree serves the nodes outside the present. Its methods work like the methods of ops.Volume with
// the same names. They take nodes, and return the inode numbers that programs see.
type Tree struct {
	all   *Snapshots
	now   Present
	views views
}

// NewTree returns the snapshots of a volume as a tree.
func NewTree(all *Snapshots, now Present) *Tree {
	return &Tree{all: all, now: now, views: views{all: map[uint64]*view{}, ids: map[entry]uint64{}}}
}

// Hidden reports whether name is the hidden name under which directories show their snapshots.
func (t *Tree) Hidden(ctx context.Context, name string) bool { return t.all.Hidden(ctx, name) }

// in calls ask with the snapshot and the inode that a node stands for.
func in[T any](ctx context.Context, t *Tree, node lcfs.Ino, ask func(*Snapshot, lcfs.Ino) (T, error)) (T, error) {
	id, ino := split(node)
	number := t.views.number(id)
	s, err := t.all.at(ctx, func(i *Info) bool { return i.Number == number })
	if err != nil {
		return *new(T), err
	}
	return ask(s, ino)
}

// Node returns the node of an inode that was found in a directory of a snapshot. It counts one
// lookup, so the caller must pass the node to the kernel.
func (t *Tree) Node(parent lcfs.Ino, a *ops.Attr) lcfs.Ino {
	id, _ := split(parent)
	_, ino := split(a.Ino)
	t.views.tell(id)
	return nodeOf(id, ino)
}

// Forget records that the kernel has forgotten some or all of its lookups of a node.
func (t *Tree) Forget(node lcfs.Ino, times uint64) {
	id, _ := split(node)
	t.views.forget(id, times)
}

// number replaces the inode number in a with the number that programs see.
func (i *Info) number(a ops.Attr, err error) (ops.Attr, error) {
	if a.Ino != 0 {
		a.Ino = nodeOf(i.slot(), a.Ino)
	}
	return a, err
}

// Lookup finds a name in a directory of a snapshot.
func (t *Tree) Lookup(ctx context.Context, parent lcfs.Ino, name string) (ops.Attr, error) {
	return in(ctx, t, parent, func(s *Snapshot, ino lcfs.Ino) (ops.Attr, error) {
		return s.number(s.Lookup(ctx, ino, name))
	})
}

// Enter finds a snapshot in a directory's list of snapshots. It counts one lookup, so the caller
// must pass the node to the kernel.
func (t *Tree) Enter(ctx context.Context, list lcfs.Ino, name string) (a ops.Attr, node lcfs.Ino, err error) {
	s, err := t.all.Find(ctx, name)
	if err != nil {
		return a, 0, err
	}
	_, dir := split(list)
	a, err = s.number(s.GetAttr(ctx, dir))
	if lcfs.KindOf(err) == lcfs.Stale {
		err = lcfs.E("find snapshot", lcfs.NotFound, err) // the directory was made later
	}
	if err != nil {
		return a, 0, err
	}
	id, err := t.views.enter(entry{s.Number, dir})
	return a, nodeOf(id, dir), err
}

// Latest returns a link to a snapshot, and the snapshot's number. It chooses the snapshot numbered
// was if that still exists, otherwise the newest. Kind NotFound: there is no snapshot.
func (t *Tree) Latest(ctx context.Context, was uint64) (a ops.Attr, number uint64, err error) {
	said, err := t.all.known.get(ctx, listAge)
	if err != nil {
		return a, 0, err
	}
	i := said.find(func(i *Info) bool { return i.Number == was })
	if i == nil {
		if said, err = t.all.known.get(ctx, 0); err != nil {
			return a, 0, err
		}
		if len(said.snapshots) == 0 {
			return a, 0, lcfs.Errorf("find snapshot", lcfs.NotFound, "there is no snapshot yet")
		}
		i = &said.snapshots[len(said.snapshots)-1]
	}
	return i.link(), i.Number, nil
}

// link returns the attributes of the link Latest that points to this snapshot. Each snapshot has
// its own link inode, because the target of a link never changes.
func (i *Info) link() ops.Attr {
	taken := i.Taken.UnixNano()
	return ops.Attr{Inode: meta.Inode{Ino: nodeOf(slotLatest, lcfs.Ino(i.slot())), Mode: meta.TypeSymlink | 0o777,
		Nlink: 1, Size: int64(len(i.Name)), Atime: taken, Mtime: taken, Ctime: taken, Btime: taken}}
}

// GetAttr reads the attributes of a node.
func (t *Tree) GetAttr(ctx context.Context, node lcfs.Ino) (ops.Attr, error) {
	switch slot, ino := split(node); slot {
	case slotList:
		return t.list(ctx, ino)
	case slotLatest:
		s, err := t.all.slot(ctx, uint64(ino))
		if err != nil {
			return ops.Attr{}, err
		}
		return s.link(), nil
	}
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) (ops.Attr, error) { return s.number(s.GetAttr(ctx, ino)) })
}

// list returns the attributes of the directory that lists the snapshots of dir. A user who may read
// dir may read the list.
func (t *Tree) list(ctx context.Context, dir lcfs.Ino) (ops.Attr, error) {
	a, err := t.now.GetAttr(ctx, dir)
	if err != nil {
		return a, err
	}
	a.Ino, a.Mode, a.Nlink = List(dir), meta.TypeDir|a.Mode&0o555, 2
	said, err := t.all.known.get(ctx, listAge)
	if err == nil && len(said.snapshots) > 0 {
		a.Mtime = said.snapshots[len(said.snapshots)-1].Taken.UnixNano()
		a.Ctime = a.Mtime
	}
	return a, err
}

// Readlink returns the target of a symbolic link.
func (t *Tree) Readlink(ctx context.Context, node lcfs.Ino) ([]byte, error) {
	if slot, ino := split(node); slot == slotLatest {
		s, err := t.all.slot(ctx, uint64(ino))
		if err != nil {
			return nil, err
		}
		return []byte(s.Name), nil
	}
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) ([]byte, error) { return s.Readlink(ctx, ino) })
}

// Next reads the next page of a directory.
func (t *Tree) Next(ctx context.Context, node lcfs.Ino, w *metadata.DirCursor) error {
	if IsList(node) {
		return t.snapshots(ctx, node, w)
	}
	_, err := in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) (none struct{}, err error) {
		if err := s.Next(ctx, ino, w); err != nil {
			return none, err
		}
		for i := range w.Page {
			w.Page[i].Ino = nodeOf(s.slot(), w.Page[i].Ino)
		}
		w.Parent = nodeOf(s.slot(), w.Parent)
		return none, nil
	})
	return err
}

// snapshots lists the snapshots that contain a directory.
func (t *Tree) snapshots(ctx context.Context, node lcfs.Ino, w *metadata.DirCursor) error {
	_, ino := split(node)
	there, err := t.all.having(ctx, ino)
	if err != nil {
		return err
	}
	*w = metadata.DirCursor{End: true, Parent: ino}
	for i := range there {
		s := &there[i]
		w.Page = append(w.Page, metadata.Entry{Name: s.Name, Ino: nodeOf(s.slot(), ino), Type: meta.TypeDir >> 12,
			Cookie: s.Number + 2})
	}
	if len(there) > 0 {
		latest := there[len(there)-1].link()
		w.Page = append(w.Page, metadata.Entry{Name: Latest, Ino: latest.Ino, Type: meta.TypeSymlink >> 12,
			Cookie: math.MaxInt64})
	}
	return nil
}

// Present returns the current attributes of the entries of a listing. For a list of snapshots it
// returns only the inode numbers, because reading every snapshot would take long.
func (t *Tree) Present(ctx context.Context, dir lcfs.Ino, part []metadata.Entry) ([]ops.Attr, error) {
	if IsList(dir) {
		attrs := make([]ops.Attr, len(part))
		for i := range part {
			attrs[i].Ino = part[i].Ino
		}
		return attrs, nil
	}
	return in(ctx, t, dir, func(s *Snapshot, ino lcfs.Ino) ([]ops.Attr, error) {
		attrs, err := s.Present(ctx, ino, part)
		for i := range attrs {
			attrs[i], _ = s.number(attrs[i], nil)
		}
		return attrs, err
	})
}

// GetXattr returns an extended attribute.
func (t *Tree) GetXattr(ctx context.Context, node lcfs.Ino, name string) ([]byte, error) {
	switch slot, ino := split(node); {
	case slot == slotList && name == "system.posix_acl_access": // the list has the permissions of its directory
		return t.now.GetXattr(ctx, ino, name)
	case slot == slotList && name == Times:
		return t.all.times(ctx)
	case slot > slots:
		return nil, lcfs.E("get attribute", lcfs.NoAttr, nil)
	}
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) ([]byte, error) { return s.GetXattr(ctx, ino, name) })
}

// ListXattr returns the names of all extended attributes.
func (t *Tree) ListXattr(ctx context.Context, node lcfs.Ino) ([]string, error) {
	if slot, _ := split(node); slot > slots {
		return nil, nil
	}
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) ([]string, error) { return s.ListXattr(ctx, ino) })
}

// Read reads from a file.
func (t *Tree) Read(ctx context.Context, node lcfs.Ino, off int64, dst []byte) (int, error) {
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) (int, error) {
		return s.Read(ctx, ops.File{Ino: ino}, off, dst)
	})
}

// Extents returns the extents of a file that overlap r, and the file's size.
func (t *Tree) Extents(ctx context.Context, node lcfs.Ino, r lcfs.Range) (list []meta.Extent, size int64, err error) {
	size, err = in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) (size int64, err error) {
		list, size, err = s.files.Extents(ctx, ino, r)
		return size, err
	})
	return list, size, err
}

// Seek finds the next data or hole at or after off.
func (t *Tree) Seek(ctx context.Context, node lcfs.Ino, off int64, hole bool) (int64, error) {
	return in(ctx, t, node, func(s *Snapshot, ino lcfs.Ino) (int64, error) { return s.Seek(ctx, ino, off, hole) })
}
