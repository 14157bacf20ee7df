package snapshotfs

import (
	"context"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Latest is the name of the link to the newest snapshot, beside the snapshots of a directory.
const Latest = "latest"

// linkKind says where a link to a snapshot points. The lower bits of a link's node are its kind
// plus the snapshot's slot, because the target of a node must never change. The kinds take the
// highest numbers, far from those of the files in Backup.
type linkKind lcfs.Ino

const (
	slotMask = 1<<16 - 1

	linkToName    linkKind = 1<<inoBits - 1<<16 // Latest, to the snapshot's name
	linkToBackup  linkKind = 1<<inoBits - 2<<16 // Latest, into Backup
	linkOutBackup linkKind = 1<<inoBits - 3<<16 // a snapshot's name in Backup, to the name above

	utcIno lcfs.Ino = 1<<inoBits - 4<<16 // no link: the inode number that UTC shows
)

func (i *Info) linkTarget(kind linkKind) string {
	switch kind {
	case linkToBackup:
		return Backup + "/" + Latest
	case linkOutBackup:
		return "../" + i.Name
	}
	return i.Name
}

func (i *Info) linkAttr(kind linkKind) ops.Attr {
	node := nodeOf(slotLink, lcfs.Ino(kind)|lcfs.Ino(i.slot()))
	return i.datedAttr(meta.Inode{Ino: node, Mode: meta.TypeSymlink | 0o777, Nlink: 1,
		Size: int64(len(i.linkTarget(kind)))})
}

// datedAttr gives an inode the time of the snapshot. The kernel may not cache the result or its
// name.
func (i *Info) datedAttr(n meta.Inode) ops.Attr {
	taken := i.Taken.UnixNano()
	n.Atime, n.Mtime, n.Ctime, n.Btime = taken, taken, taken, taken
	return ops.Attr{Inode: n}
}

// findLink returns the snapshot and the kind that the lower bits of a link's node stand for.
func (t *Tree) findLink(ctx context.Context, ino lcfs.Ino) (*Snapshot, linkKind, error) {
	s, err := t.all.findBySlot(ctx, uint64(ino&slotMask))
	return s, linkKind(ino &^ slotMask), err
}

// LookupLatest returns a link to a snapshot, and the snapshot's number. It chooses the snapshot
// numbered was if that still exists, otherwise the newest. Kind NotFound: there is no snapshot.
func (t *Tree) LookupLatest(ctx context.Context, was uint64) (a ops.Attr, number uint64, err error) {
	i, err := t.all.cache.sameOrNewest(ctx, was)
	if err != nil {
		return a, 0, err
	}
	return i.linkAttr(linkToName), i.Number, nil
}

// LookupLatestInBackup returns a link to Latest in Backup. Kind NotFound: there is no snapshot.
func (t *Tree) LookupLatestInBackup(ctx context.Context) (ops.Attr, error) {
	i, err := t.all.cache.sameOrNewest(ctx, 0)
	if err != nil {
		return ops.Attr{}, err
	}
	return i.linkAttr(linkToBackup), nil
}
