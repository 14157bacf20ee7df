package power

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

const (
	maxFileSize = 1 << 20   // no write begins behind it
	hotBytes    = 32 << 10  // half of the offsets lie below it, so that writes replace each other
	largeWrite  = 256 << 10 // a write of more bytes does not fit into the log
)

// writerStyle is the mix of a writer's steps.
type writerStyle struct {
	rarity   int  // one in so many steps is no small write
	maxWrite int  // bytes of a small write
	isHeavy  bool // otherwise most small writes are far below maxWrite
}

// writer is a thread that changes the files of a directory, and notes each change in the model.
type writer struct {
	writerStyle
	dir *writerDir
	rnd *rand.Rand

	// The open file may lose its name meanwhile.
	file     *os.File
	model    *fileModel
	hasOSync bool
}

// run makes steps until one fails.
func (w *writer) run() error {
	for {
		err := w.withLock(w.open)
		if err != nil {
			return err
		}
		for left := 1 + w.rnd.IntN(30); left > 0 && err == nil; left-- {
			err = w.step()
		}
		if err = errors.Join(err, w.file.Close()); err != nil {
			return err
		}
	}
}

// withLock keeps the model's lock over a call.
func (w *writer) withLock(call func() error) error {
	w.dir.mu.Lock()
	defer w.dir.mu.Unlock()
	return call()
}

func (w *writer) pickName() string        { return fmt.Sprint("file", w.rnd.IntN(w.dir.names)) }
func (w *writer) path(name string) string { return filepath.Join(w.dir.path, name) }
func (w *writer) fd() int                 { return int(w.file.Fd()) }

func (w *writer) open() (err error) {
	name, flags := w.pickName(), os.O_RDWR
	if _, exists := w.dir.model.now()[name]; !exists {
		w.dir.model.addState()[name] = dirEntry{file: new(fileModel)}
		flags |= os.O_CREATE | os.O_EXCL
	}
	w.model, w.hasOSync = w.dir.model.now()[name].file, w.rnd.IntN(4) == 0
	if w.hasOSync {
		flags |= []int{unix.O_SYNC, unix.O_DSYNC}[w.rnd.IntN(2)]
	}
	w.file, err = os.OpenFile(w.path(name), flags, 0o644)
	return err
}

// step makes one change, and mostly syncs the file.
func (w *writer) step() error {
	change := w.writeSmall
	if w.rnd.IntN(w.rarity) == 0 {
		rare := []func() error{w.truncate, w.punchHole, w.copyRange, w.writeLarge, w.rename, w.unlink}
		change = rare[w.rnd.IntN(len(rare))]
	}
	if err := w.withLock(change); err != nil || w.hasOSync || w.rnd.IntN(4) == 0 {
		return err
	}
	w.dir.mu.Lock()
	confirm := w.beginSync()
	w.dir.mu.Unlock()
	if err := []func(int) error{unix.Fsync, unix.Fdatasync}[w.rnd.IntN(2)](w.fd()); err != nil {
		return fmt.Errorf("sync %s: %w", w.file.Name(), err)
	}
	return w.withLock(confirm)
}

// beginSync returns a function that confirms the changes so far, also those of other threads. Both
// need the lock. A failed change may be among them, but then the mount has ended and no sync works.
func (w *writer) beginSync() (confirm func() error) {
	changes, names := w.model.count, w.dir.model.count
	return func() error {
		w.model.confirm(changes)
		w.dir.model.confirm(names)
		w.dir.syncs++
		return nil
	}
}

// pickOffset returns an offset within size bytes. Half of the offsets begin a page.
func (w *writer) pickOffset(size int) int {
	if w.rnd.IntN(2) == 0 {
		size = min(size, hotBytes)
	}
	off := w.rnd.IntN(min(size, maxFileSize) + 1)
	return off &^ (4095 * w.rnd.IntN(2))
}

// writeSmall overwrites, appends, or writes behind a gap.
func (w *writer) writeSmall() error {
	size := len(w.model.now)
	off, length := w.pickOffset(size), 1+w.rnd.IntN(w.maxWrite)
	if !w.isHeavy {
		length = []int{length, 4096, 1 + length/8, 1 + length/256}[w.rnd.IntN(4)]
	}
	switch dice := w.rnd.IntN(30); {
	case size > maxFileSize:
	case dice == 0:
		off = size + w.rnd.IntN(10_000)
	case dice < 10:
		off = size
	}
	return w.write(off, length)
}

// writeLarge writes about as much as an entry of the log takes, or up to five times as much.
func (w *writer) writeLarge() error {
	length := []int{largeWrite - 100 + w.rnd.IntN(200), largeWrite + w.rnd.IntN(4*largeWrite)}[w.rnd.IntN(2)]
	return w.write(w.pickOffset(len(w.model.now)), length)
}

func (w *writer) write(off, length int) error {
	data := make([]byte, length)
	if w.rnd.IntN(4) == 0 {
		harness.FillText(w.rnd, data) // for compression
	} else {
		harness.FillRandom(w.rnd, data)
	}
	w.model.add(fileChange{off: off, data: data})
	if _, err := w.file.WriteAt(data, int64(off)); err != nil || !w.hasOSync {
		return err
	}
	return w.beginSync()()
}

// truncate mostly shortens the file.
func (w *writer) truncate() error {
	size := w.pickOffset(len(w.model.now) * 5 / 4)
	w.model.add(fileChange{off: size, isTruncated: true})
	return w.file.Truncate(int64(size))
}

// pickRange returns a range within size bytes, which may be empty.
func (w *writer) pickRange(size int) (off, length int) {
	off = w.pickOffset(size)
	return off, min(size-off, 1+w.rnd.IntN(1<<(10+w.rnd.IntN(10))))
}

func (w *writer) punchHole() error {
	off, length := w.pickRange(len(w.model.now))
	if length == 0 {
		return nil
	}
	w.model.add(fileChange{off: off, data: make([]byte, length)})
	const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	return os.NewSyscallError("fallocate", unix.Fallocate(w.fd(), mode, int64(off), int64(length)))
}

// copyRange copies from another file into the open one.
func (w *writer) copyRange() error {
	name := w.pickName()
	source := w.dir.model.now()[name].file
	if source == nil || source == w.model {
		return nil
	}
	off, length := w.pickRange(len(source.now))
	if length == 0 {
		return nil
	}
	f, err := os.Open(w.path(name))
	if err != nil {
		return err
	}
	defer f.Close()
	from, to := int64(off), int64(w.pickOffset(len(w.model.now)))
	w.model.add(fileChange{off: int(to), data: slices.Clone(source.now[off : off+length])})
	for length > 0 {
		n, err := unix.CopyFileRange(int(f.Fd()), &from, w.fd(), &to, length, 0)
		if err != nil || n == 0 {
			return fmt.Errorf("copy_file_range from %s has left %d bytes: %v", f.Name(), length, err)
		}
		length -= n
	}
	return nil
}

// rename may replace a file. The name then has the old file or the whole new one.
func (w *writer) rename() error {
	from, to := w.pickName(), w.pickName()
	e, exists := w.dir.model.now()[from]
	if !exists || from == to {
		return nil
	}
	state := w.dir.model.addState()
	if _, replaces := state[to]; replaces {
		e.whole = e.file.count
	}
	state[to] = e
	delete(state, from)
	return os.Rename(w.path(from), w.path(to))
}

func (w *writer) unlink() error {
	name := w.pickName()
	if _, exists := w.dir.model.now()[name]; !exists {
		return nil
	}
	delete(w.dir.model.addState(), name)
	return os.Remove(w.path(name))
}
