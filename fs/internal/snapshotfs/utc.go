package snapshotfs

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// UTC is the name of a hidden directory beside the snapshots of a directory. It has the same
// snapshots, each under its time. Samba finds its "Previous Versions" only by such names. The
// entries are directories, because Samba follows no link there.
const UTC = ".utc"

// utcLayout is the form of the names in UTC, and the default of Samba's module shadow_copy2.
const utcLayout = "@GMT-2006.01.02-15.04.05"

// utcNames returns the names in UTC, by the snapshots' numbers. A snapshot whose second belongs to
// an older one gets the next free second, so a new snapshot changes no name.
func (s *snapshotList) utcNames() map[uint64]string {
	names, used := map[uint64]string{}, map[int64]bool{}
	for _, i := range s.snapshots {
		second := i.Taken.Unix()
		for used[second] {
			second++
		}
		names[i.Number], used[second] = time.Unix(second, 0).UTC().Format(utcLayout), true
	}
	return names
}

// staysBelowDir reports whether a link with this target stays below its directory. Only such links
// can be read below UTC. Samba 4.17 looks for links in the present directories of a path, and then
// opens the path in the snapshot: any other link there would let its users out of the share.
func staysBelowDir(target string) bool {
	return !path.IsAbs(target) && !slices.Contains(strings.Split(target, "/"), "..")
}

// FindUTC is like Find, for a name in UTC.
func (s *Snapshots) FindUTC(ctx context.Context, name string) (*Snapshot, error) {
	if s.cfg.Off {
		return nil, ErrOff
	}
	for _, age := range []time.Duration{listAge, 0} { // it may have been taken a moment ago
		list, err := s.cache.get(ctx, age)
		if err != nil {
			return nil, err
		}
		names := list.utcNames()
		if i := list.find(func(i *Info) bool { return names[i.Number] == name }); i != nil {
			return s.getOrOpen(i), nil
		}
	}
	return nil, lcfs.Errorf("find snapshot", lcfs.NotFound, "no snapshot has this time")
}

// EnterUTC finds UTC in a directory's list of snapshots. It counts one lookup, so the caller must
// pass the node to the kernel.
func (t *Tree) EnterUTC(ctx context.Context, list lcfs.Ino) (a ops.Attr, node lcfs.Ino, err error) {
	_, dir := splitNode(list)
	if a, err = t.utcDirAttr(ctx, dir); err != nil {
		return a, 0, err
	}
	id, err := t.views.enter(viewRoot{dir: dir, utc: true})
	return a, nodeOf(id, 0), err
}

// IsUTC reports whether a node is a directory UTC.
func (t *Tree) IsUTC(node lcfs.Ino) bool { return t.dirOfUTCNode(node) != 0 }

// dirOfUTCNode returns the directory whose UTC the node is, or 0.
func (t *Tree) dirOfUTCNode(node lcfs.Ino) lcfs.Ino {
	if id, _ := splitNode(node); isHiddenDir(node) {
		if e := t.views.find(id); e.utc {
			return e.dir
		}
	}
	return 0
}

// EnterTime is like Enter, for a name in the directory UTC.
func (t *Tree) EnterTime(ctx context.Context, utc lcfs.Ino, name string) (ops.Attr, lcfs.Ino, error) {
	s, err := t.all.FindUTC(ctx, name)
	if err != nil {
		return ops.Attr{}, 0, err
	}
	a, node, err := t.enterView(ctx, s, viewRoot{number: s.Number, dir: t.dirOfUTCNode(utc), utc: true})
	a.Trust = min(a.Trust, listAge) // the name passes to another snapshot if this one is deleted
	return a, node, err
}

// utcDirAttr returns the attributes of the UTC of dir. The list above it has checked the
// permissions.
func (t *Tree) utcDirAttr(ctx context.Context, dir lcfs.Ino) (ops.Attr, error) {
	a, err := t.listDirAttr(ctx, dir)
	a.Ino, a.Mode = nodeOf(slotLink, utcIno), meta.TypeDir|0o555
	return a, err
}

// listUTC lists the UTC of dir.
func (t *Tree) listUTC(ctx context.Context, dir lcfs.Ino, w *metadata.DirCursor) error {
	there, err := t.listContaining(ctx, dir)
	if err != nil {
		return err
	}
	list, err := t.all.cache.get(ctx, listAge)
	if err != nil {
		return err
	}
	*w = metadata.DirCursor{End: true, Parent: ListNodeOf(dir)}
	names := list.utcNames()
	for _, i := range there {
		if name, exists := names[i.Number]; exists {
			w.Page = append(w.Page, i.dirEntry(name, dir))
		}
	}
	return nil
}
