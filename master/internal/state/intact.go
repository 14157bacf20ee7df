package state

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"
	"unsafe"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// The intact mark is a file beside state.db that lets a master serve before it has verified all
// rows; a goroutine verifies them meanwhile. The mark is valid in two cases:
//
//   - The state was closed in order, and the file has not changed since.
//   - The process died after it had verified all rows, and the machine has not rebooted. All writes
//     are then in the page cache or on disk.
//
// Otherwise Open verifies all rows first: after a power cut, for example, or if the process died
// before it had verified them, because a damaged row may have killed it.
//
// Until the verification ends, the master may trust a damaged row. A running master takes the same
// risk whenever it reads an evicted page again, and the outcome is the same: the master stops,
// another master leads, and the next start rebuilds the state from the log. The goroutine does not
// check a leaf's count of overflow pages; only the full check in Open does.

const intactSuffix = ".closed"

// stamp returns the content of an intact mark: the file's inode number, with its size and ctime if
// the file is closed, or with the kernel's boot id if it is open.
func stamp(path string, open bool) ([]byte, error) {
	var s syscall.Stat_t
	if err := syscall.Stat(path, &s); err != nil {
		return nil, err
	}
	if open {
		boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
		return fmt.Appendf(nil, "%d open %s", s.Ino, boot), err
	}
	return fmt.Appendf(nil, "%d %d %d.%09d\n", s.Ino, s.Size, s.Ctim.Sec, s.Ctim.Nsec), nil
}

// writeIntactMark records that the file is undamaged, and whether it is open or closed in order.
func writeIntactMark(path string, open bool) error {
	s, err := stamp(path, open)
	if err != nil {
		return err
	}
	return disk.Replace(path+intactSuffix, s)
}

// takeIntactMark reports whether the file has a valid intact mark, and removes the mark durably.
func takeIntactMark(path string) (bool, error) {
	note, err := os.ReadFile(path + intactSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err := removeIntactMark(path); err != nil {
		return false, err
	}
	closed, _ := stamp(path, false)
	open, _ := stamp(path, true)
	return err == nil && (string(note) == string(closed) || string(note) == string(open)), nil
}

func removeIntactMark(path string) error {
	if err := os.Remove(path + intactSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return disk.SyncDir(filepath.Dir(path))
}

// look looks at the next rows, at most limit, and in the end at the sum. more is false then, and if
// it finds damage: kind Corrupt.
func (s *boltStore) look(limit int) (more bool, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file is mapped
	err = s.db.View(func(tx *bbolt.Tx) error {               // so that nobody has to wait for the disk
		return try(func() { sumFrom(tx, s.seen, limit, s.ahead.read) })
	})
	if err != nil {
		return false, lcfs.E("check state", lcfs.Corrupt, err)
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	err = s.db.View(func(tx *bbolt.Tx) error {
		return try(func() {
			sum, next := sumFrom(tx, s.seen, limit, func([]byte) {})
			s.seen, s.seenSum = next, s.seenSum+sum
			if more = next != nil; more {
				return
			}
			if s.seenSum != be.Uint64(tx.Bucket(sumName).Get(sumName)) {
				panic(otherRows)
			}
			s.seenSum = 0
		})
	})
	if err != nil {
		return false, lcfs.E("check state", lcfs.Corrupt, err)
	}
	return more, nil
}

// ahead has the kernel read many pages at once where they follow one another in the file, as most
// do: bbolt wants it to read each alone, which suits commands.
type ahead struct {
	end  uintptr // of what was asked for, in memory
	size uintptr
}

const maxAhead = 1 << 20

// begin is told of a row that has been read, before those behind it.
func (a *ahead) begin(key []byte) { a.next(address(key)) }

func address(key []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(key))) }

// read is told of all rows in order.
func (a *ahead) read(key []byte) {
	if at, size := a.next(address(key)); size > 0 {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, at, size, unix.MADV_WILLNEED) // it is advice
	}
}

// next returns what to ask for now that a row is read; size 0: nothing.
func (a *ahead) next(row uintptr) (at, size uintptr) {
	page := uintptr(os.Getpagesize())
	at = row &^ (page - 1)
	switch {
	case at-(a.end-a.size) < a.size:
		return 0, 0
	case at-a.end <= a.size:
		a.size = min(2*a.size, maxAhead)
	default:
		a.size = page
	}
	a.end = at + a.size
	return at, a.size
}

// sumFrom adds up rows from a key on, and calls each before it reads one. next is the one behind
// them, nil at the end.
func sumFrom(tx *bbolt.Tx, from []byte, limit int, each func(key []byte)) (sum uint64, next []byte) {
	c := tx.Bucket(bucketName).Cursor()
	key, val := c.Seek(from)
	for ; key != nil && limit > 0; limit-- {
		each(key)
		sum += rowSum(key, val)
		key, val = c.Next()
	}
	return sum, bytes.Clone(key)
}

const verifyStep = 4096

// verifyRows verifies all rows while the state is in use, and then writes the intact mark. It works
// for at most a twentieth of the time.
func (m *Machine) verifyRows(s *boltStore) {
	for {
		from := time.Now()
		more, err := s.look(verifyStep)
		if errors.Is(err, bolterrors.ErrDatabaseNotOpen) { // Restore has replaced the store
			return
		}
		if err != nil {
			m.damaged.Store(true)
			m.fatal(lcfs.Errorf("check state", lcfs.Corrupt, "%w; the next start makes it anew from the log", err))
		}
		if !more {
			m.markIntact(true)
			return
		}
		select {
		case <-m.stop:
			return
		case <-time.After(19 * time.Since(from)):
		}
	}
}

func (m *Machine) markIntact(open bool) {
	if err := writeIntactMark(filepath.Join(m.cfg.Dir, fileName), open); err != nil { // such as a full disk
		m.cfg.Log.Warn("the next start reads all of the state first", "err", err)
	}
}
