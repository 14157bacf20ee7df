package twin

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// chooseOffset chooses an offset for preadv2 and pwritev2; -1 is the descriptor's position.
func (t *twin) chooseOffset(slot int) int64 {
	if t.held[slot].kind == unix.S_IFIFO || t.oneIn(3) {
		return -1
	}
	return t.chooseSize()
}

func (t *twin) write() {
	slot, ok := t.chooseStream()
	if !ok {
		return
	}
	off, b := t.chooseOffset(slot), t.chooseBytes(t.chooseSize())
	if flags, _ := unix.FcntlInt(uintptr(t.local.fds[slot]), unix.F_GETFL, 0); off == -1 && flags&unix.O_APPEND != 0 {
		t.statIfChangedElsewhere(descriptorTarget(slot)) // see "Several mounts" in docs/reference/semantics.md
	}
	t.compareResults(fmt.Sprintf("write fd%d, %d bytes at %d", slot, len(b), off), func(s *side) (any, error) {
		return unix.Pwritev2(s.fds[slot], [][]byte{b}, off, 0)
	})
	if t.held[slot].kind == unix.S_IFIFO {
		t.setRecentMtime(slot) // see "Times" in docs/reference/semantics.md
	}
}

func (t *twin) read() {
	slot, ok := t.chooseStream()
	if !ok {
		return
	}
	if t.held[slot].kind == unix.S_IFDIR { // after a listing, ext4 has a position at which no read may begin
		t.seekTo(slot, 0, unix.SEEK_SET)
	}
	off, size := t.chooseOffset(slot), 1+t.chooseSize()
	t.compareResults(fmt.Sprintf("read fd%d, %d bytes at %d", slot, size, off), func(s *side) (any, error) {
		b := make([]byte, size)
		n, err := unix.Preadv2(s.fds[slot], [][]byte{b}, off, 0)
		return describeBytes(b[:max(n, 0)]), err
	})
}

func (t *twin) seek() {
	if slot, ok := t.chooseFile(); ok {
		off := pickOne(t, 0, t.chooseSize(), -t.chooseSize())
		t.seekTo(slot, off, pickOne(t, unix.SEEK_SET, unix.SEEK_CUR, unix.SEEK_END))
	}
}

func (t *twin) seekTo(slot int, off int64, whence int) {
	t.compareResults(fmt.Sprintf("lseek fd%d to %d, whence %d", slot, off, whence), func(s *side) (any, error) {
		return unix.Seek(s.fds[slot], off, whence)
	})
}

// seekData copies a file as cp does, without its holes. Each filesystem may find other holes, but
// the copies must be the same. The bytes come from the local file: another open of the file in the
// mount would make the kernel write mapped pages back.
func (t *twin) seekData() {
	slot, ok := t.chooseFile()
	if !ok {
		return
	}
	content, err := os.ReadFile(procPath(t.local.fds[slot]))
	t.must(err)
	t.compareResults(fmt.Sprintf("copy fd%d with SEEK_DATA and SEEK_HOLE", slot), func(s *side) (any, error) {
		copied := make([]byte, len(content))
		for end := int64(0); ; {
			start, err := unix.Seek(s.fds[slot], end, unix.SEEK_DATA)
			if err == unix.ENXIO {
				return describeBytes(copied), nil
			}
			if err == nil {
				end, err = unix.Seek(s.fds[slot], start, unix.SEEK_HOLE)
			}
			if err != nil || end <= start || end > int64(len(content)) {
				return fmt.Sprint("data from ", start, " to ", end), err
			}
			copy(copied[start:end], content[start:])
		}
	})
	t.seekTo(slot, 0, unix.SEEK_SET)
}

func (t *twin) allocate() {
	slot, ok := t.chooseStream()
	if !ok {
		return
	}
	const keep, punch, zero = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE
	mode := pickOne[uint32](t, 0, keep, keep|punch, keep|punch, zero, keep|zero)
	off, size := t.chooseSize(), t.chooseSize()
	if t.compareErrors(fmt.Sprintf("fallocate fd%d, %d bytes at %d, mode %d", slot, size, off, mode), func(s *side) error {
		return unix.Fallocate(s.fds[slot], mode, off, size)
	}) {
		t.setRecentMtime(slot) // POSIX does not say whether the mtime changes if the content does not
	}
}

// setRecentMtime gives both sides a recent mtime.
func (t *twin) setRecentMtime(slot int) {
	t.becomeRoot()
	t.compareErrors(fmt.Sprint("touch fd", slot), func(s *side) error {
		return unix.UtimesNano(procPath(s.fds[slot]), []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Nsec: unix.UTIME_NOW}})
	})
}

func (t *twin) copyRange() {
	from, ok := t.chooseFile()
	to, _ := t.chooseFile()
	if !ok {
		return
	}
	t.statIfChangedElsewhere(descriptorTarget(from)) // see "Several mounts" in docs/reference/semantics.md
	fromOff, toOff, size := pickOne(t, 0, t.chooseSize()), t.chooseSize(), int(1+t.chooseSize())
	what := fmt.Sprintf("copy_file_range fd%d at %d to fd%d at %d, %d bytes", from, fromOff, to, toOff, size)
	t.compareResults(what, func(s *side) (any, error) {
		return unix.CopyFileRange(s.fds[from], new(fromOff), s.fds[to], new(toOff), size, 0)
	})
}

// transferDirect reads or writes whole pages through another descriptor, which has O_DIRECT.
func (t *twin) transferDirect() {
	slot, ok := t.chooseFile()
	if !ok {
		return
	}
	off, content, writes := t.chooseSize()&^(page-1), t.chooseBytes(page*(1+t.Int64N(3))), t.oneIn(2)
	b, err := unix.Mmap(-1, 0, len(content), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned
	if t.must(err); err != nil {
		return
	}
	what, transfer := "read", unix.Pread
	if writes {
		what, transfer = "write", unix.Pwrite
	}
	t.refreshPermissions(descriptorTarget(slot)) // the file is opened again
	t.compareResults(fmt.Sprintf("%s fd%d with O_DIRECT, %d bytes at %d", what, slot, len(b), off), func(s *side) (any, error) {
		fd, err := unix.Open(procPath(s.fds[slot]), unix.O_RDWR|unix.O_DIRECT, 0)
		if err != nil {
			return nil, err
		}
		copy(b, content)
		n, err := transfer(fd, b, off)
		return describeBytes(b[:max(n, 0)]), errors.Join(err, unix.Close(fd))
	})
	t.must(unix.Munmap(b))
}

func (t *twin) setAppend() {
	if slot, ok := t.chooseFile(); ok {
		flags := pickOne(t, 0, unix.O_APPEND)
		t.compareResults(fmt.Sprintf("F_SETFL fd%d %#o", slot, flags), func(s *side) (any, error) {
			return unix.FcntlInt(uintptr(s.fds[slot]), unix.F_SETFL, flags)
		})
	}
}

func (t *twin) sync() {
	if slot, ok := t.chooseSlot(0); ok {
		t.syncSlot(slot)
	}
}

func (t *twin) syncSlot(slot int) {
	t.compareErrors(fmt.Sprint("fsync fd", slot), func(s *side) error { return unix.Fsync(s.fds[slot]) })
}

// stepFileLock takes, tests or releases a lock that belongs to an open file, so that the twin's
// descriptors exclude one another.
func (t *twin) stepFileLock() {
	slot, ok := t.chooseFile()
	if !ok {
		return
	}
	if t.oneIn(3) {
		how := pickOne(t, unix.LOCK_SH, unix.LOCK_EX, unix.LOCK_UN)
		t.compareErrors(fmt.Sprintf("flock fd%d %d", slot, how), func(s *side) error {
			return unix.Flock(s.fds[slot], how|unix.LOCK_NB)
		})
		return
	}
	kind := pickOne[int16](t, unix.F_RDLCK, unix.F_RDLCK, unix.F_WRLCK, unix.F_WRLCK, unix.F_UNLCK)
	t.lockRange(slot, pickOne(t, unix.F_OFD_GETLK, unix.F_OFD_SETLK, unix.F_OFD_SETLK),
		unix.Flock_t{Type: kind, Start: t.Int64N(4), Len: 1 + t.Int64N(4)})
}

func (t *twin) lockRange(slot, command int, lock unix.Flock_t) {
	what := fmt.Sprintf("fcntl fd%d %d, type %d, %d bytes at %d", slot, command, lock.Type, lock.Len, lock.Start)
	t.compareResults(what, func(s *side) (any, error) {
		answer := lock
		err := unix.FcntlFlock(uintptr(s.fds[slot]), command, &answer)
		return answer.Type == unix.F_UNLCK, err // any of several conflicting locks may be named
	})
}

// unlock releases all locks of an open file.
func (t *twin) unlock(slot int) {
	t.compareErrors(fmt.Sprint("unlock fd", slot), func(s *side) error {
		return errors.Join(unix.Flock(s.fds[slot], unix.LOCK_UN),
			unix.FcntlFlock(uintptr(s.fds[slot]), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
	})
}
