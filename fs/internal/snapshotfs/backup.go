package snapshotfs

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Backup is the name of a hidden directory beside the snapshots of a directory. Its subdirectory
// Latest shows one snapshot, with the same path and inode numbers as every other snapshot there.
//
// Programs may get different snapshots under that path, and the kernel unhashes a name when a
// lookup returns another node. getcwd(2) fails in an unhashed directory, but not below one. So the
// node of Backup differs between snapshots, and programs work one level further down.
const Backup = ".backup"

// IsNameFree reports whether the name Backup or UTC is free. A snapshot with that name takes
// precedence.
func (t *Tree) IsNameFree(ctx context.Context, name string) bool {
	list, err := t.all.cache.get(ctx, listAge)
	return err != nil || list.find(func(i *Info) bool { return i.Name == name }) == nil
}

// EnterBackup finds Backup in a directory's list of snapshots. It chooses the snapshot like
// LookupLatest. It counts one lookup, so the caller must pass the node to the kernel.
func (t *Tree) EnterBackup(ctx context.Context, list lcfs.Ino, was uint64) (a ops.Attr, node lcfs.Ino, err error) {
	i, err := t.all.cache.sameOrNewest(ctx, was)
	if err != nil {
		return a, 0, err
	}
	_, dir := splitNode(list)
	id, err := t.views.enter(viewRoot{number: i.Number, dir: dir, backup: true})
	return i.backupDirAttr(), nodeOf(id, 0), err
}

// BackupOf returns the number of the snapshot that a node in Backup belongs to, and the list in
// which that Backup lies. The number is 0 for all other nodes.
func (t *Tree) BackupOf(node lcfs.Ino) (number uint64, list lcfs.Ino) {
	id, _ := splitNode(node)
	if e := t.views.find(id); e.backup {
		return e.number, ListNodeOf(e.dir)
	}
	return 0, 0
}

// RecordTar records that tar has begun to read a snapshot in Backup; see gaps.
func (t *Tree) RecordTar(ctx context.Context, number uint64) error {
	s, err := t.all.FindByNumber(ctx, number)
	if err != nil {
		return err
	}
	t.all.gaps.add(&s.Info)
	return nil
}

// backupDirAttr returns the attributes of Backup. The list above it has checked the permissions.
func (i *Info) backupDirAttr() ops.Attr {
	return i.datedAttr(meta.Inode{Ino: ListNodeOf(0), Mode: meta.TypeDir | 0o555, Nlink: 3})
}

// lookupBackup finds a name in Backup itself. The names of snapshots are links there, so that
// ../NAME works in Latest as it does in every snapshot.
func (t *Tree) lookupBackup(ctx context.Context, v *viewedSnapshot, name string) (ops.Attr, error) {
	if name == Latest {
		return v.topAttr(ctx)
	}
	s, err := t.all.Find(ctx, name)
	if err != nil {
		return ops.Attr{}, err
	}
	return s.linkAttr(linkOutBackup), nil
}

// listBackup lists Backup itself.
func listBackup(v *viewedSnapshot, w *metadata.DirCursor) {
	*w = metadata.DirCursor{End: true, Parent: ListNodeOf(v.dir),
		Page: []metadata.Entry{{Name: Latest, Ino: v.shownIno(v.dir), Type: meta.TypeDir >> 12, Cookie: lastCookie}}}
}
