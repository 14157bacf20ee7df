package snapshotfs

import (
	"bytes"
	"context"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

var (
	errClosed = lcfs.Errorf("open old version", lcfs.AccessDenied,
		"the file or a directory above it has been closed since the snapshot")
	errNoPlace = lcfs.Errorf("open old version", lcfs.Stale, "the file's directory is unknown")
)

// The permissions that a user needs, as in a digit of a mode.
const (
	mayRead   = 4
	maySearch = 1
)

// User is the user of a program, with stored ids.
type User struct {
	UID    uint32
	Groups func() []uint32 // returns none if they are unknown
}

// RefuseClosed returns an error of Kind AccessDenied if a node, or a directory above it, is closed
// to the user. Kind Stale: the caller must look the node up again.
func (t *Tree) RefuseClosed(ctx context.Context, node lcfs.Ino, user User) error {
	if slot, _ := splitNode(node); user.UID == 0 || slot > slots || isHiddenDir(node) {
		return nil
	}
	_, err := inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (none struct{}, err error) {
		c := closedCheck{viewedSnapshot: s, user: user, ino: ino, at: t.places.find(s.number, ino)}
		return none, c.checkUpToRoot(ctx)
	})
	return err
}

// closedCheck is one call of RefuseClosed.
type closedCheck struct {
	*viewedSnapshot
	user  User
	ino   lcfs.Ino // the inode that the program opens
	at    place
	ahead []lcfs.Ino // inodes whose later records come with one request
}

// checkUpToRoot checks the inode and the directories above it. It skips those that the user owned.
func (c *closedCheck) checkUpToRoot(ctx context.Context) error {
	db := c.Snapshot.Metadata()
	var foreign []meta.Inode
	for queue, i := []lcfs.Ino{c.ino}, 0; i < len(queue); i++ {
		old, err := ops.ReadRecord(ctx, db.Peek, queue[i])
		if err != nil {
			return err
		}
		if old.UID != c.user.UID {
			foreign, c.ahead = append(foreign, old), append(c.ahead, old.Ino)
		}
		switch {
		case !old.IsDir() && len(c.at.links) == 0:
			return errNoPlace
		case !old.IsDir() && i == 0:
			queue = append(queue, c.at.listDirs()...)
		case old.Ino != db.RootIno() && !slices.Contains(queue, old.Parent):
			queue = append(queue, old.Parent)
		}
	}
	if slices.Contains(c.ahead, c.ino) {
		c.ahead = append(c.ahead, c.at.neighbours...)
	}
	prefetchRecords(ctx, c.all.laterDB(present), c.ahead)
	for i := range foreign {
		if err := c.checkInode(ctx, &foreign[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkInode checks an inode of the snapshot against its latest record. If it is a file that is
// gone, the last files with its names count, too.
func (c *closedCheck) checkInode(ctx context.Context, old *meta.Inode) error {
	own := c.all.cfg.Live.CachedRecord(old.Ino) // first, as the cache may drop a committed record
	now, moment, err := c.findLatest(ctx, c.number, func(db *metadata.DB) (laterRecord, error) {
		return findRecord(ctx, db, old)
	})
	if err != nil {
		return err
	}
	if now.db == nil {
		now = laterRecord{*old, c.Snapshot.Metadata()}
	}
	if err := c.compare(ctx, old, now, own); err != nil {
		return err
	}
	hasName := moment == present && now.Nlink > 0
	if hasName || old.IsDir() {
		return nil
	}
	for _, l := range c.at.links[:min(len(c.at.links), maxNames)] {
		if err := c.checkSuccessor(ctx, old, l, max(moment, c.number)); err != nil {
			return err
		}
	}
	return nil
}

// checkSuccessor checks a file of the snapshot against the last file that has its name after the
// snapshot with this number.
func (c *closedCheck) checkSuccessor(ctx context.Context, old *meta.Inode, l link, after uint64) error {
	dir, err := ops.ReadRecord(ctx, c.Snapshot.Metadata().Peek, l.dir)
	if err != nil {
		return err
	}
	now, _, err := c.findLatest(ctx, after, func(db *metadata.DB) (laterRecord, error) {
		return findRecordByName(ctx, db, &dir, l.name)
	})
	if err != nil || now.db == nil || now.Ino == old.Ino {
		return err
	}
	return c.compare(ctx, old, now, c.all.cfg.Live.CachedRecord(now.Ino))
}

// compare returns errClosed if the permissions of a later record are narrower or different, and do
// not admit the user. own is the mount's cached record of the later inode, which counts if it is
// newer.
func (c *closedCheck) compare(ctx context.Context, old *meta.Inode, now laterRecord, own meta.Inode) error {
	isOwnNewer := own.FID == now.FID && own.V > now.V
	if isOwnNewer {
		now.Inode = own
	}
	isUnchanged := now.Ino == old.Ino && now.V == old.V
	if isUnchanged || now.UID == c.user.UID {
		return nil
	}
	oldList, err := readAccessList(ctx, c.Snapshot.Metadata(), old.Ino)
	if err != nil {
		return err
	}
	list, isCached := c.all.cfg.Live.CachedXattr(now.Ino, accessACL)
	if !isOwnNewer || !isCached {
		if list, err = readAccessList(ctx, now.db, now.Ino); err != nil {
			return err
		}
	}
	hasAllBits := old.Mode&^now.Mode&0o777 == 0
	hasSameOwners := now.UID == old.UID && now.GID == old.GID
	if hasAllBits && hasSameOwners && bytes.Equal(list, oldList) {
		return nil
	}
	need := uint16(maySearch)
	if old.Ino == c.ino {
		need = mayRead
	}
	if !ops.AdmitsNonOwner(&now.Inode, list, c.user.UID, c.user.Groups(), need) {
		return errClosed
	}
	return nil
}

// findLatest returns what find finds in the present. If that is nothing, a binary search looks for
// the last snapshot after a number in which find succeeds. moment is present, the number of that
// snapshot, or else after.
func (c *closedCheck) findLatest(ctx context.Context, after uint64, find func(*metadata.DB) (laterRecord, error)) (
	latest laterRecord, moment uint64, err error) {
	if latest, err = find(c.all.laterDB(present)); latest.db != nil || err != nil {
		return latest, present, err
	}
	moment = after
	list, err := c.all.cache.get(ctx, listAge)
	if err != nil {
		return latest, moment, err
	}
	later := slices.DeleteFunc(slices.Clone(list.history), func(i Info) bool { return i.Number <= after })
	for len(later) > 0 {
		mid := len(later) / 2
		db := c.all.laterDB(later[mid].Number)
		prefetchRecords(ctx, db, c.ahead)
		rec, err := find(db)
		switch kind := lcfs.KindOf(err); {
		case kind == lcfs.Stale || kind == lcfs.AccessDenied: // the snapshot is deleted, or lacks the project
			later = slices.Delete(later, mid, mid+1)
		case err != nil:
			return latest, moment, err
		case rec.db != nil:
			latest, moment, later = rec, later[mid].Number, later[mid+1:]
		default:
			later = later[:mid]
		}
	}
	return latest, moment, nil
}
