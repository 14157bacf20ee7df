package state

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lcfs/master/internal/state/boltstore"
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
// risk whenever it reads an evicted page again, until its next raft snapshot, backup or offsite
// copy verifies all rows. The outcome is the same: the master stops, another master leads, and the
// next start rebuilds the state from the log. The goroutine does not check a leaf's count of
// overflow pages; only the full check in Open does.

const intactSuffix = ".closed"

// intactMarkContent returns the content of an intact mark: the file's inode number, with its size
// and ctime if the file is closed, or with the kernel's boot id if it is open.
func intactMarkContent(path string, open bool) ([]byte, error) {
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
	s, err := intactMarkContent(path, open)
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
	closed, _ := intactMarkContent(path, false)
	open, _ := intactMarkContent(path, true)
	return err == nil && (string(note) == string(closed) || string(note) == string(open)), nil
}

func removeIntactMark(path string) error {
	if err := os.Remove(path + intactSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return disk.SyncDir(filepath.Dir(path))
}

const verifyStep = 4096

// verifyRows verifies all rows while the state is in use, and then writes the intact mark. It works
// for at most a twentieth of the time.
func (m *Machine) verifyRows(s *boltstore.Store) {
	for {
		from := time.Now()
		more, err := s.Verify(verifyStep)
		if errors.Is(err, boltstore.ErrClosed) { // Restore has replaced the store
			return
		}
		if err != nil {
			m.fatal(m.noteDamage(err))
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

// noteDamage makes runFlusher stop the master, and returns the error to report.
func (m *Machine) noteDamage(cause error) error {
	m.damaged.Store(true)
	return lcfs.Errorf("check state", lcfs.Corrupt, "the master's %s is damaged: %w", fileName, cause).
		WithRemedy("the master stops, and its next start makes the file anew from the log")
}

func (m *Machine) markIntact(open bool) {
	if err := writeIntactMark(filepath.Join(m.cfg.Dir, fileName), open); err != nil { // such as a full disk
		m.cfg.Log.Warn("the next start reads all of the state first", "err", err)
	}
}
