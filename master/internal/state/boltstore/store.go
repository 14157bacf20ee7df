package boltstore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
)

// MaxValue is the length of the longest value. Open takes a longer page for damage.
const MaxValue = 1 << 20

var (
	bucketName = []byte("rows")
	be         = binary.BigEndian
)

// bbolt splits a full page at this share. Most keys come in order. Keys in random order would then
// leave pages less than half full, and a transaction would rewrite that many more.
const (
	fill          = 0.9
	scatteredFill = 0.7
	// A transaction is scattered if it adds less than a page to each of at least so many.
	scatteredPages = 256
)

// Store is an open file of rows.
type Store struct {
	db      *bbolt.DB
	file    *os.File // db's file, for PrefetchPages and reserve
	page    int      // bytes in a page
	size    atomic.Int64
	writing sync.Mutex // held over transactions that write
	damaged atomic.Bool

	publishing sync.RWMutex // a change of sums and buckets holds it, and writing too
	sums       pageSums     // of the commit that new views read
	buckets    diskPage     // a copy of that commit's root page
	// guarded by writing: by page id, 1 if that commit's tree has the page; see publishCommit
	links []uint8

	reserved int64 // guarded by writing: the file has blocks up to here
	needs    int64 // guarded by writing: estimated bytes of the last transaction
	missed   int64 // guarded by writing: needs, if the disk was full although reserve succeeded

	recent       recentPages
	needsRebuild bool
}

// OpenUnchecked opens or creates a store, and takes all its pages for right. Use it only for a new
// file.
func OpenUnchecked(path string) (*Store, error) { return openWithSums(path, pageSums{}) }

// openWithSums opens or creates a store whose pages have these checksums.
func openWithSums(path string, sums pageSums) (*Store, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout:         time.Second, // for the file's lock
		InitialMmapSize: mapSize(path),
		NoFreelistSync:  true, // Open finds the free pages
		FreelistType:    bbolt.FreelistMapType,
	})
	if err != nil {
		return nil, err
	}
	// This file keeps btrfs's copy-on-write, unlike the log, and so has btrfs's checksums. If a
	// full disk refuses a write, the log still has the changes.
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s := &Store{db: db, file: file, page: db.Info().PageSize}
	s.adoptSums(sums)
	if err := s.commitChanges(s.createBuckets); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// createBuckets gives a new file its buckets.
func (s *Store) createBuckets(tx *bbolt.Tx) error {
	s.size.Store(tx.Size())
	if tx.Bucket(bucketName) != nil {
		return nil
	}
	if _, err := tx.CreateBucket(bucketName); err != nil {
		return err
	}
	sum, err := tx.CreateBucket(sumName)
	if err != nil {
		return err
	}
	return sum.Put(sumName, be.AppendUint64(nil, 0))
}

// mapSize returns how many bytes of a file to map. The size leaves room for growth, because
// remapping waits for all readers and blocks new ones. A mapping costs addresses, not memory, but a
// process may have a limit on addresses.
func mapSize(path string) int {
	size, most := 64<<20, 1<<40
	if info, err := os.Stat(path); err == nil {
		size = max(size, 2*int(info.Size()))
		most = max(most, 4*size)
	}
	for ; most > size; most /= 2 {
		const flags = syscall.MAP_PRIVATE | syscall.MAP_ANON | syscall.MAP_NORESERVE
		b, err := syscall.Mmap(-1, 0, most, syscall.PROT_NONE, flags)
		if err == nil {
			_ = syscall.Munmap(b)
			return most
		}
	}
	return size
}

// Close waits until all views are released, and closes the file.
func (s *Store) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return errors.Join(s.db.Close(), s.file.Close())
}

// Size returns the bytes of the file that are or were in use, as of the last transaction.
func (s *Store) Size() int64 { return s.size.Load() }

// Used returns the bytes of the pages that the current rows need.
func (s *Store) Used() int64 {
	tx, err := s.db.Begin(false)
	if err != nil {
		return 0
	}
	defer tx.Rollback()
	stats := s.db.Stats()
	return tx.Size() - int64(stats.FreePageN+stats.PendingPageN)*int64(s.page)
}

// Write applies the changes that f makes in one synced transaction. After an error or a crash, the
// store has all of them or none. After ErrDamaged, the file may also have a copy of the damage; its
// rows then differ from their sum, which the next Open finds.
func (s *Store) Write(f func(b Batch) error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.IsDamaged() {
		return ErrDamaged
	}
	free, err := s.countFreePages()
	if err != nil {
		return err
	}
	reserved := false
	err = s.commitChanges(func(tx *bbolt.Tx) error {
		b := s.beginBatch(tx)
		if err := f(b); err != nil {
			return err
		}
		b.checkMergePartners()
		b.rows.FillPercent = s.chooseFill(tx, b.added)
		s.size.Store(tx.Size())
		if err := tx.Bucket(sumName).Put(sumName, be.AppendUint64(nil, b.sum)); err != nil {
			return err
		}
		err := s.reserveSpace(tx, free, b.added)
		reserved = err == nil
		return err
	})
	if err == nil {
		s.missed = 0
	} else if reserved && IsFull(err) {
		s.missed = s.needs
	}
	return err
}

// beginBatch checks the header and the root page that bbolt has chosen for a new transaction.
func (s *Store) beginBatch(tx *bbolt.Tx) *boltBatch {
	if uint64(tx.ID()) != s.sums.tx+1 {
		s.panicDamaged()
	}
	old := s.newView(tx)
	old.loadPage(s.sums.root)
	return &boltBatch{rows: tx.Bucket(bucketName), old: old, sum: old.storedSum(), leaves: changedLeaves{}}
}

// commitChanges runs change in a transaction, commits it, and publishes the commit. DB.Update would
// answer a panic by reading all pages, the damaged one included.
func (s *Store) commitChanges(change func(tx *bbolt.Tx) error) error {
	tx, err := s.db.Begin(true)
	if err != nil {
		return err
	}
	defer tx.Rollback() // does nothing after Commit
	id := uint64(tx.ID())
	damage := CatchDamage(func() {
		if err = change(tx); err == nil {
			err = tx.Commit()
		}
		if err == nil {
			err = s.publishCommit(id)
		}
	})
	return cmp.Or(damage, err)
}

// chooseFill returns the fill for a transaction that has all its changes.
func (s *Store) chooseFill(tx *bbolt.Tx, added int) float64 {
	stats := tx.Stats()
	if pages := int(stats.GetNodeCount()); pages >= scatteredPages && added < pages*s.page {
		return scatteredFill
	}
	return fill
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RowSum returns the checksum of a row. It detects accidental damage and differences between
// masters, not attacks. Checksums of rows can be added in any order.
func RowSum(key, val []byte) uint64 {
	sum := uint64(crc32.Checksum(key, castagnoli))<<32 | uint64(crc32.Checksum(val, castagnoli))
	// an odd number without a pattern: 2^64 divided by the golden ratio
	return sum * 0x9e3779b97f4a7c15
}
