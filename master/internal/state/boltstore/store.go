package boltstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// View reads the rows of one moment, for one goroutine. Its results are valid until Release and
// must not be changed.
type View interface {
	Get(key []byte) []byte  // nil if the key has no row
	Seek(key []byte) Cursor // the first row whose key is not smaller
	Release()
}

// Cursor points to a row. Behind the last row or before the first, its key is nil.
//
// Seek and Next panic with ErrDamaged at a key that is out of order. A cursor that goes from
// Seek(nil) to the end also adds up the rows, and panics if the store has another sum.
type Cursor interface {
	Row() (key, val []byte)
	Next()
	Prev() // also from behind the last row
}

// Batch collects the changes of one transaction.
type Batch interface {
	Put(key, val []byte) error
	Delete(key []byte) error
}

// ErrClosed is the cause of an error of a Store after Close.
var ErrClosed = bolterrors.ErrDatabaseNotOpen

// ErrDamaged is the panic of a Cursor that has found damage.
var ErrDamaged = errors.New(otherRows)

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
	seen    []byte     // guarded by writing: Verify has read the rows below this key
	seenSum uint64     // guarded by writing: sum over the current rows below seen
	ahead   readAhead  // of Verify

	reserved int64 // guarded by writing: the file has blocks up to here
	needs    int64 // guarded by writing: estimated bytes of the last transaction
	missed   int64 // guarded by writing: needs, if the disk was full although reserve succeeded

	recent       recentPages
	needsRebuild bool
}

// OpenUnchecked opens or creates a store without checking it. Use it only for a new file or for one
// that a Builder has just finished.
func OpenUnchecked(path string) (*Store, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout:         time.Second, // for the file's lock
		InitialMmapSize: mapSize(path),
		NoFreelistSync:  true, // Open finds the free pages
		FreelistType:    bbolt.FreelistMapType,
	})
	if err != nil {
		return nil, err
	}
	// This file keeps btrfs's copy-on-write, unlike the log, and so has btrfs's checksums. Our own
	// sum shows damage only after all rows are read. If a full disk refuses a write, the log still
	// has the changes.
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	s := &Store{db: db, file: file, page: db.Info().PageSize}
	err = db.Update(func(tx *bbolt.Tx) error {
		s.size.Store(tx.Size())
		if tx.Bucket(bucketName) != nil {
			return nil
		}
		_, err := tx.CreateBucket(bucketName)
		if err != nil {
			return err
		}
		sum, err := tx.CreateBucket(sumName)
		if err != nil {
			return err
		}
		return sum.Put(sumName, be.AppendUint64(nil, 0))
	})
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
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
func (s *Store) Close() error { return errors.Join(s.db.Close(), s.file.Close()) }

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

// Read opens a view of the current rows. Later writes do not change the view.
func (s *Store) Read() (View, error) {
	tx, err := s.db.Begin(false)
	if err != nil {
		return nil, err
	}
	b := tx.Bucket(bucketName)
	return &boltView{tx, b, b.Cursor()}, nil
}

// Write applies the changes that f makes in one synced transaction. After an error or a crash, the
// store has all of them or none.
func (s *Store) Write(f func(b Batch) error) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	b := &boltBatch{seen: s.seen, seenSum: s.seenSum}
	free, err := s.countFreePages()
	if err != nil {
		return err
	}
	reserved := false
	err = s.db.Update(func(tx *bbolt.Tx) error {
		sum := tx.Bucket(sumName)
		b.b, b.sum = tx.Bucket(bucketName), be.Uint64(sum.Get(sumName))
		b.gets = b.b.Cursor()
		if err := f(b); err != nil {
			return err
		}
		b.b.FillPercent = s.chooseFill(tx, b.added)
		s.size.Store(tx.Size())
		if err := sum.Put(sumName, be.AppendUint64(nil, b.sum)); err != nil {
			return err
		}
		err := s.reserveSpace(tx, free, b.added)
		reserved = err == nil
		return err
	})
	if err == nil {
		s.seenSum, s.missed = b.seenSum, 0
	} else if reserved && IsFull(err) {
		s.missed = s.needs
	}
	return err
}

// chooseFill returns the fill for a transaction that has all its changes.
func (s *Store) chooseFill(tx *bbolt.Tx, added int) float64 {
	stats := tx.Stats()
	if pages := int(stats.GetNodeCount()); pages >= scatteredPages && added < pages*s.page {
		return scatteredFill
	}
	return fill
}

type boltView struct {
	tx   *bbolt.Tx
	b    *bbolt.Bucket
	gets *bbolt.Cursor
}

func (v *boltView) Get(key []byte) []byte { return getWithCursor(v.gets, key) }

// getWithCursor is Bucket.Get without a new cursor for each row.
func getWithCursor(c *bbolt.Cursor, key []byte) []byte {
	if k, val := c.Seek(key); bytes.Equal(k, key) {
		return val
	}
	return nil
}

func (v *boltView) Release() { _ = v.tx.Rollback() } // fails only if called twice

func (v *boltView) Seek(key []byte) Cursor {
	c := &boltCursor{c: v.b.Cursor(), whole: key == nil}
	if c.key, c.val = c.c.Seek(key); c.key != nil {
		if bytes.Compare(c.key, key) < 0 {
			panic(ErrDamaged)
		}
		c.ahead.beginScan(c.key)
	}
	c.addRowToSum()
	return c
}

type boltCursor struct {
	c        *bbolt.Cursor
	key, val []byte
	ahead    readAhead
	whole    bool   // the cursor has passed all rows before its own
	sum      uint64 // of those and its own, if whole
}

// addRowToSum adds the cursor's row to its sum. Behind the last row, it checks the sum.
func (c *boltCursor) addRowToSum() {
	switch {
	case !c.whole:
	case c.key != nil:
		c.sum += RowSum(c.key, c.val)
	case c.sum != be.Uint64(c.c.Bucket().Tx().Bucket(sumName).Get(sumName)):
		panic(ErrDamaged)
	}
}

func (c *boltCursor) Row() (key, val []byte) { return c.key, c.val }

func (c *boltCursor) Next() {
	previous := c.key
	if c.key, c.val = c.c.Next(); c.key != nil {
		c.ahead.noteRowAndPrefetch(c.key)
		if bytes.Compare(c.key, previous) <= 0 {
			panic(ErrDamaged)
		}
	}
	c.addRowToSum()
}

func (c *boltCursor) Prev() {
	c.whole = false
	if c.key == nil {
		c.key, c.val = c.c.Last()
		return
	}
	c.key, c.val = c.c.Prev()
}

type boltBatch struct {
	b       *bbolt.Bucket
	gets    *bbolt.Cursor
	sum     uint64 // see check.go
	seen    []byte // see Store
	seenSum uint64
	added   int // bytes of the rows that were put
}

func (b *boltBatch) Put(key, val []byte) error {
	b.added += len(key) + len(val) + pageElement
	b.subtractOldRow(key)
	b.addToSums(key, RowSum(key, val))
	return b.b.Put(key, val)
}

func (b *boltBatch) Delete(key []byte) error {
	if !b.subtractOldRow(key) { // many rows come and go between two transactions
		return nil
	}
	return b.b.Delete(key)
}

// subtractOldRow subtracts a key's current row from the sums, and reports whether there is one.
func (b *boltBatch) subtractOldRow(key []byte) (found bool) {
	val := getWithCursor(b.gets, key)
	if val != nil {
		b.addToSums(key, -RowSum(key, val))
	}
	return val != nil
}

func (b *boltBatch) addToSums(key []byte, sum uint64) {
	b.sum += sum
	if bytes.Compare(key, b.seen) < 0 {
		b.seenSum += sum
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RowSum returns the checksum of a row. It detects accidental damage and differences between
// masters, not attacks. Checksums of rows can be added in any order.
func RowSum(key, val []byte) uint64 {
	sum := uint64(crc32.Checksum(key, castagnoli))<<32 | uint64(crc32.Checksum(val, castagnoli))
	// an odd number without a pattern: 2^64 divided by the golden ratio
	return sum * 0x9e3779b97f4a7c15
}
