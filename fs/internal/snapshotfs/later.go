package snapshotfs

import (
	"context"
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

// laterRecord is a record from after the snapshot, with the cache that has it.
type laterRecord struct {
	meta.Inode
	db *metadata.DB // nil: there is no such record
}

// findRecord returns the record that an inode has at a later moment.
func findRecord(ctx context.Context, db *metadata.DB, old *meta.Inode) (rec laterRecord, err error) {
	err = db.Peek(ctx, func(tx *metadata.Tx) error {
		return tx.EachInode([]lcfs.Ino{old.Ino}, func(n *metadata.Node) error {
			if n.Rec.FID == old.FID {
				rec = laterRecord{n.Rec, db}
			}
			return nil
		})
	})
	return rec, err
}

// findRecordByName returns the record of the inode that has a name in dir at a later moment.
func findRecordByName(ctx context.Context, db *metadata.DB, dir *meta.Inode, name string) (rec laterRecord, err error) {
	if found, err := findRecord(ctx, db, dir); found.db == nil || err != nil {
		return rec, err
	}
	err = db.Peek(ctx, func(tx *metadata.Tx) error {
		_, n, err := tx.Resolve(dir.Ino, name)
		if n != nil {
			rec = laterRecord{n.Rec, db}
		}
		return err
	})
	return rec, err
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
