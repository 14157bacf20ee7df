package boltstore

import (
	"errors"
	"io/fs"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// After a failed write, bbolt reads all pages to find the free ones again. With millions of rows,
// that blocks writes for seconds, and a full disk would cause it again and again. So each
// transaction reserves its disk space before bbolt writes anything.

const growth = 16 << 20 // bytes by which the file grows, if the disk has room

// countFreePages returns how many pages in the file the next transaction can use.
func (s *Store) countFreePages() (int, error) {
	tx, err := s.db.Begin(true)
	if err != nil {
		return 0, err
	}
	err = tx.Rollback() // updates the statistics
	return s.db.Stats().FreePageN, err
}

// reserveSpace allocates disk space for a transaction that has all its changes. added is the size
// of the new rows. If it fails with ENOSPC, bbolt has written nothing and keeps its free list.
func (s *Store) reserveSpace(tx *bbolt.Tx, free, added int) error {
	stats := tx.Stats()
	pages := int(stats.GetNodeCount()) + int(float64(added)/s.chooseFill(tx, added))/s.page + 2
	s.needs = max(int64(pages)*int64(s.page), 2*s.missed)
	if disk.Copies(s.file, 0, tx.Size()) {
		var st unix.Statfs_t
		if err := unix.Fstatfs(int(s.file.Fd()), &st); err == nil && disk.SpaceOf(st).Free < s.needs {
			return &fs.PathError{Op: "write", Path: s.file.Name(), Err: unix.ENOSPC}
		}
	}
	end := tx.Size() + s.needs - int64(free)*int64(s.page)
	if end <= max(tx.Size(), s.reserved) {
		return nil
	}
	err := s.allocateBlocks(tx.Size(), end+growth)
	if lcfs.KindOf(err) == lcfs.NoSpace {
		err = s.allocateBlocks(tx.Size(), end)
	}
	return err
}

// allocateBlocks extends the file to offset to, and allocates the blocks in [from, to).
func (s *Store) allocateBlocks(from, to int64) error {
	err := unix.EINTR
	for err == unix.EINTR {
		err, _ = unix.Fallocate(int(s.file.Fd()), 0, from, to-from).(unix.Errno)
	}
	switch err {
	case unix.EOPNOTSUPP, unix.ENOSYS: // bbolt's own write will show whether there is room
		return nil
	case 0:
		s.reserved = to
		return s.file.Sync()
	}
	return &fs.PathError{Op: "extend", Path: s.file.Name(), Err: err}
}

// IsFull reports whether a write failed because the disk was full. Such a write can be repeated,
// unlike a failed sync.
func IsFull(err error) bool {
	var write *fs.PathError
	return errors.As(err, &write) && lcfs.KindOf(write) == lcfs.NoSpace
}
