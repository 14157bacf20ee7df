package snapshotfs

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	accessACL = "system.posix_acl_access"
	laterAge  = time.Second // how long a check trusts the later records
)

var (
	errClosed = lcfs.Errorf("open old version", lcfs.AccessDenied,
		"the file or a directory above it has been closed since the snapshot")
	errNoPlace = lcfs.Errorf("open old version", lcfs.Stale, "the file's directory is unknown")
)

// RefuseClosed returns an error of Kind AccessDenied if a node, or a directory above it, is closed
// to the user with this stored uid. Kind Stale: the caller must look the node up again.
func (t *Tree) RefuseClosed(ctx context.Context, node lcfs.Ino, uid uint32) error {
	if slot, _ := splitNode(node); uid == 0 || slot > slots || isHiddenDir(node) {
		return nil
	}
	_, err := inView(ctx, t, node, func(s *viewedSnapshot, ino lcfs.Ino) (none struct{}, err error) {
		return none, t.checkUpToRoot(ctx, s, ino, uid)
	})
	return err
}

// checkUpToRoot checks an inode and the directories above it. It skips those that the user owned.
func (t *Tree) checkUpToRoot(ctx context.Context, s *viewedSnapshot, ino lcfs.Ino, uid uint32) error {
	db, at := MetadataOf(s.Snapshot), t.places.find(s.number, ino)
	var foreign []meta.Inode
	var ahead []lcfs.Ino
	for queue, i := []lcfs.Ino{ino}, 0; i < len(queue); i++ {
		old, err := ops.ReadRecord(ctx, db.Peek, queue[i])
		if err != nil {
			return err
		}
		if old.UID != uid {
			foreign, ahead = append(foreign, old), append(ahead, old.Ino)
		}
		switch {
		case !old.IsDir() && len(at.dirs) == 0:
			return errNoPlace
		case !old.IsDir() && i == 0:
			queue = append(queue, at.dirs...)
		case old.Ino != db.RootIno() && !slices.Contains(queue, old.Parent):
			queue = append(queue, old.Parent)
		}
	}
	if slices.Contains(ahead, ino) {
		ahead = append(ahead, at.neighbours...)
	}
	prefetchRecords(ctx, t.all.laterDB(present), ahead)
	for i := range foreign {
		if err := s.checkInode(ctx, &foreign[i], uid, ahead); err != nil {
			return err
		}
	}
	return nil
}

// checkInode compares an inode of the snapshot with its latest record.
func (v *viewedSnapshot) checkInode(ctx context.Context, old *meta.Inode, uid uint32, ahead []lcfs.Ino) error {
	own := v.all.cfg.Live.CachedRecord(old.Ino) // first, as the cache may drop a committed record
	now, db, err := v.findLatest(ctx, old, ahead)
	if err != nil {
		return err
	}
	isOwnNewer := own.FID == old.FID && own.V > now.V
	if isOwnNewer {
		now = own
	}
	if now.V == old.V || now.UID == uid {
		return nil
	}
	hasLostBits := old.Mode&^now.Mode&0o777 != 0
	if hasLostBits || now.UID != old.UID || now.GID != old.GID {
		return errClosed
	}
	oldList, err := readAccessList(ctx, MetadataOf(v.Snapshot), old.Ino)
	if err != nil {
		return err
	}
	list, isCached := v.all.cfg.Live.CachedXattr(old.Ino, accessACL)
	if !isOwnNewer || !isCached {
		list, err = readAccessList(ctx, db, old.Ino)
	}
	if err == nil && !bytes.Equal(list, oldList) {
		return errClosed
	}
	return err
}

// findLatest returns the last committed record of an inode, and the cache that has it. For an inode
// that is gone, a binary search finds the last snapshot with it.
func (v *viewedSnapshot) findLatest(ctx context.Context, old *meta.Inode, ahead []lcfs.Ino) (
	latest meta.Inode, in *metadata.DB, err error) {
	latest, in = *old, MetadataOf(v.Snapshot)
	db := v.all.laterDB(present)
	if rec, isThere, err := findRecord(ctx, db, old); isThere || err != nil {
		return rec, db, err
	}
	list, err := v.all.cache.get(ctx, listAge)
	if err != nil {
		return latest, in, err
	}
	later := slices.DeleteFunc(slices.Clone(list.history), func(i Info) bool { return i.Number <= v.number })
	for len(later) > 0 {
		mid := len(later) / 2
		db := v.all.laterDB(later[mid].Number)
		prefetchRecords(ctx, db, ahead)
		rec, isThere, err := findRecord(ctx, db, old)
		switch kind := lcfs.KindOf(err); {
		case kind == lcfs.Stale || kind == lcfs.AccessDenied: // the snapshot is deleted, or lacks the project
			later = slices.Delete(later, mid, mid+1)
		case err != nil:
			return latest, in, err
		case isThere:
			latest, in, later = rec, db, later[mid+1:]
		default:
			later = later[:mid]
		}
	}
	return latest, in, nil
}

// findRecord returns the record that an inode has at a later moment.
func findRecord(ctx context.Context, db *metadata.DB, old *meta.Inode) (rec meta.Inode, isThere bool, err error) {
	err = db.Peek(ctx, func(tx *metadata.Tx) error {
		return tx.EachInode([]lcfs.Ino{old.Ino}, func(n *metadata.Node) error {
			rec, isThere = n.Rec, n.Rec.FID == old.FID
			return nil
		})
	})
	return rec, isThere, err
}

// prefetchRecords caches records with one request. After an error, the caller reads them singly.
func prefetchRecords(ctx context.Context, db *metadata.DB, inos []lcfs.Ino) {
	_ = db.Peek(ctx, func(tx *metadata.Tx) error { return tx.Inodes(inos) })
}

// readAccessList returns the access list of an inode, nil if it has none.
func readAccessList(ctx context.Context, db *metadata.DB, ino lcfs.Ino) ([]byte, error) {
	list, err := ops.NewReader(db, nil, nil).GetXattr(ctx, ino, accessACL)
	if lcfs.KindOf(err) == lcfs.NoAttr {
		return nil, nil
	}
	return list, err
}

// laterStates caches records of the present and of later snapshots, all for laterAge at most.
type laterStates struct {
	mu    sync.Mutex
	began time.Time
	dbs   map[uint64]*metadata.DB
}

// laterDB returns the cache for a snapshot's number, or for the present.
func (s *Snapshots) laterDB(number uint64) *metadata.DB {
	l := &s.later
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) > laterAge {
		l.began, l.dbs = time.Now(), map[uint64]*metadata.DB{}
	}
	if l.dbs[number] == nil {
		l.dbs[number] = s.newDB(number)
	}
	return l.dbs[number]
}
