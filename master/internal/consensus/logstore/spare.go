package logstore

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

const spareName = "spare"

// spare is a file that is ready to become a segment. Its blocks are allocated and written, so a
// sync after an append has no metadata to write.
type spare struct {
	file disk.File
	size int64
}

// spares keeps at most one spare, made in the background or left over from an old segment. It
// owns the file named spare.
type spares struct {
	fs    disk.FS
	dir   string
	fault *fault.Set  // point: consensus.log.extend
	await func() bool // Config.AwaitRoom

	mu    sync.Mutex
	ready *spare // guarded by mu
	// not nil while the file's name is in use; then closed and cleared; guarded by mu
	making chan struct{}
	err    error     // of the last attempt; guarded by mu
	tried  time.Time // when the last attempt ended; guarded by mu
	closed bool      // guarded by mu
}

func (s *spares) path() string { return filepath.Join(s.dir, spareName) }

// adoptLeftover takes the spare that an earlier process has left.
func (s *spares) adoptLeftover() error {
	f, err := s.fs.OpenFile(s.path(), os.O_RDWR, 0)
	if err != nil {
		return lcfs.E("open log", lcfs.IO, err)
	}
	size, err := f.Size()
	if err != nil {
		return errors.Join(lcfs.E("open log", lcfs.IO, err), f.Close())
	}
	if disk.Copies(f, 0, size) { // made by an earlier version, and of no use on a full disk
		if err := errors.Join(f.Close(), s.fs.Remove(s.path())); err != nil {
			return lcfs.E("open log", lcfs.IO, err)
		}
		return nil
	}
	s.ready = &spare{f, size}
	return nil
}

// ensureInBackground starts to make a spare of size bytes unless there is one, an attempt runs or
// has failed within the last second.
func (s *spares) ensureInBackground(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready == nil && !s.closed && (s.err == nil || time.Since(s.tried) > time.Second) {
		s.startMaking(size)
	}
}

// startMaking begins an attempt to make a spare, unless one is running. The returned channel is
// closed when that attempt has ended. The caller holds mu.
func (s *spares) startMaking(size int64) <-chan struct{} {
	if s.making == nil {
		s.making = make(chan struct{})
		go s.makeSpare(size)
	}
	return s.making
}

func (s *spares) makeSpare(size int64) {
	made, err := s.createZeroedFile(size)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready, s.err, s.tried = made, err, time.Now()
	close(s.making)
	s.making = nil
}

// createZeroedFile writes zeros in steps and syncs each step: one large sync would hold up the
// log's syncs.
func (s *spares) createZeroedFile(size int64) (*spare, error) {
	f, err := s.fs.OpenFile(s.path(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, lcfs.E("extend log", lcfs.KindOf(err), err)
	}
	err = f.Preallocate(size)
	zeros := make([]byte, min(size, 1<<20))
	for off := int64(0); err == nil && off < size && !s.isClosed(); off += int64(len(zeros)) {
		if _, err = f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err == nil {
			err = f.Sync()
		}
	}
	if err != nil {
		return nil, lcfs.E("extend log", lcfs.KindOf(err), errors.Join(err, f.Close(), s.fs.Remove(s.path())))
	}
	return &spare{f, size}, nil
}

func (s *spares) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// turnIntoSegment writes head to the spare and renames it to path, both durably. If there is no
// spare of at least size bytes, it makes one, or waits for the one that is being made. Only that
// may fail with lcfs.NoSpace.
func (s *spares) turnIntoSegment(size int64, path string, head []byte) (*spare, error) {
	got, err := s.acquire(size)
	if err != nil {
		return nil, err
	}
	defer s.release()
	err = RetryUntilRoom(s.await, func() error {
		if _, err := got.file.WriteAt(head, 0); err != nil {
			return err
		}
		if err := got.file.Sync(); err != nil {
			return lcfs.E("sync log", lcfs.IO, err) // a failed sync must never be repeated
		}
		if err := s.fault.At("consensus.log.extend"); err != nil {
			return err
		}
		return s.fs.Rename(s.path(), path)
	})
	if lcfs.KindOf(err) == lcfs.NoSpace {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ready = got
		return nil, lcfs.E("extend log", lcfs.NoSpace, err)
	}
	if err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		return nil, lcfs.E("extend log", lcfs.IO, errors.Join(err, got.file.Close()))
	}
	return got, nil
}

// acquire takes the spare and reserves its name until release.
func (s *spares) acquire(size int64) (*spare, error) {
	for {
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			return nil, lcfs.Errorf("extend log", lcfs.Unavailable, "the log is closed")
		}
		if got := s.ready; got != nil {
			s.ready, s.err = nil, nil
			if got.size >= size {
				s.making = make(chan struct{})
				s.mu.Unlock()
				return got, nil
			}
			if err := got.file.Close(); err != nil {
				s.mu.Unlock()
				return nil, lcfs.E("extend log", lcfs.IO, err)
			}
		}
		busy := s.startMaking(size)
		s.mu.Unlock()
		<-busy
		if err := s.lastError(); err != nil {
			return nil, err
		}
	}
}

func (s *spares) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.making)
	s.making = nil
}

// recycleSegment offers a segment that is no longer needed as the spare. It returns false if there
// is a spare already, or if a new file would be better.
func (s *spares) recycleSegment(old *segment) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready != nil || s.making != nil || s.closed || disk.Copies(old.file, 0, old.size) {
		return false, nil
	}
	if err := s.fs.Rename(old.path, s.path()); lcfs.KindOf(err) == lcfs.NoSpace {
		return false, nil // removing the segment makes room
	} else if err != nil {
		return false, err
	}
	s.ready = &spare{old.file, old.size}
	return true, nil
}

// SpareBytes returns the size of the spare, or 0 if none is ready.
func (l *Store) SpareBytes() int64 {
	s := l.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready == nil {
		return 0
	}
	return s.ready.size
}

// DropSpare gives the spare's room back to the disk. For some seconds, the log then makes a spare
// only if a write waits for it.
func (l *Store) DropSpare() error {
	const pause = 5 * time.Second
	s := l.spares
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.ready
	if old == nil || s.making != nil {
		return nil
	}
	s.ready, s.err, s.tried = nil, lcfs.NoSpace, time.Now().Add(pause)
	return errors.Join(old.file.Close(), s.fs.Remove(s.path()))
}

// RetrySpare tries again to make a spare for which the disk had no room. A log that refuses
// commands would not try by itself.
func (l *Store) RetrySpare() {
	if l.spares.lacksSpare() {
		l.spares.ensureInBackground(l.cfg.SegmentSize)
	}
}

// lastError returns the error of the last attempt.
func (s *spares) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// lacksSpare reports whether there is no spare because the last attempt to make one failed.
func (s *spares) lacksSpare() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ready == nil && s.err != nil
}

// close waits for a running attempt to end.
func (s *spares) close() error {
	s.mu.Lock()
	s.closed = true
	making := s.making
	s.mu.Unlock()
	if making != nil {
		<-making
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ready == nil {
		return nil
	}
	return s.ready.file.Close()
}
