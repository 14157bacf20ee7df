package lossfs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// sector is what a disk writes whole or not at all, in bytes.
const sector = 512

// journal has what a power cut takes back. All fields but the channels are guarded by mu, which
// is held over each change.
type journal struct {
	mu       sync.Mutex
	left     int                 // changes until the power fails; 0: it does not
	failed   chan struct{}       // closed when it has
	released chan struct{}       // closed when the changes that came too late may return
	files    map[uint64]*content // by inode
	names    []nameChange        // oldest first
	dirs     map[uint64]int      // open directories, by inode; they stay open
	trash    int                 // the directory for what may come back
	trashed  int                 // how many names it has had
	// files whose path begins so are not synced when that is asked for; "": there are none
	lying string
	// the percentage in use that directories report, by their names
	filled map[string]uint64
}

// content is what happened to a file since it was synced.
type content struct {
	fd     int
	writes []write
}

// write is a write, a truncation or a growth.
type write struct {
	off  int64
	old  []byte // what was there; behind the end of the file zeros
	size int64  // of the file before
	cut  bool   // old was cut off
}

// place is a name in a directory, the zero place is nowhere.
type place struct {
	dir  int // an open directory, so that it may be renamed itself
	name string
}

// nameChange is a name that was made (from is nowhere), changed or removed (to is in the trash).
type nameChange struct {
	from, to place
	replaced place // in the trash: what had the name before
}

func newJournal(trash string) (*journal, error) {
	if err := errors.Join(os.RemoveAll(trash), os.Mkdir(trash, 0o755)); err != nil {
		// there may be one of an earlier process
		return nil, err
	}
	fd, err := unix.Open(trash, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	return &journal{failed: make(chan struct{}), released: make(chan struct{}), files: map[uint64]*content{},
		dirs: map[uint64]int{}, trash: fd, filled: map[string]uint64{}}, err
}

// applyChange does something to the disk, unless the power has failed. Then it returns when those
// who wait for it have been killed.
func (j *journal) applyChange(do func() syscall.Errno) syscall.Errno {
	j.mu.Lock()
	if j.left > 0 {
		if j.left--; j.left == 0 {
			close(j.failed)
		}
	}
	select {
	case <-j.failed:
		j.mu.Unlock()
		<-j.released
		return unix.EIO
	default:
	}
	defer j.mu.Unlock()
	return do()
}

func (j *journal) openDirOnce(ino uint64, path string) int {
	fd, ok := j.dirs[ino]
	if !ok {
		var err error
		if fd, err = unix.Open(path, unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err != nil {
			// it was there a moment ago, and nobody else removes it
			panic(fmt.Sprintf("open %s: %v", path, err))
		}
		j.dirs[ino] = fd
	}
	return fd
}

func (j *journal) contentOf(fd int, ino uint64) (*content, int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, 0, err
	}
	c := j.files[ino]
	if c == nil {
		own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, 0, err
		}
		c = &content{fd: own}
		j.files[ino] = c
	}
	return c, st.Size, nil
}

// recordOverwrite notes what n bytes at off are before they are written over.
func (j *journal) recordOverwrite(fd int, ino uint64, off int64, n int) error {
	c, size, err := j.contentOf(fd, ino)
	if err == nil {
		old := make([]byte, n)
		_, err = unix.Pread(fd, old, off)
		c.writes = append(c.writes, write{off: off, old: old, size: size})
	}
	return err
}

// recordResize notes what is cut off.
func (j *journal) recordResize(fd int, ino uint64, to int64) error {
	c, size, err := j.contentOf(fd, ino)
	if err == nil {
		old := make([]byte, max(0, size-to))
		_, err = unix.Pread(fd, old, to)
		c.writes = append(c.writes, write{off: to, old: old, size: size, cut: true})
	}
	return err
}

func (j *journal) syncFile(ino uint64, path string) {
	if j.lying != "" && strings.HasPrefix(path, j.lying) {
		return
	}
	if c := j.files[ino]; c != nil {
		_ = unix.Close(c.fd) // nothing was written through it
		delete(j.files, ino)
	}
}

// moveToTrash moves what has a name, if there is something, to the trash.
func (j *journal) moveToTrash(p place) (place, syscall.Errno) {
	path := p.path()
	info, err := os.Lstat(path)
	if err != nil {
		return place{}, unix.ENOENT
	}
	if info.IsDir() {
		if entries, err := os.ReadDir(path); err != nil || len(entries) > 0 {
			return place{}, unix.ENOTEMPTY
		}
	}
	j.trashed++
	to := place{j.trash, strconv.Itoa(j.trashed)}
	return to, p.move(to)
}

func (j *journal) remove(p place) syscall.Errno {
	to, errno := j.moveToTrash(p)
	if errno == 0 {
		j.names = append(j.names, nameChange{from: p, to: to})
	}
	return errno
}

func (j *journal) rename(from, to place) syscall.Errno {
	replaced, errno := j.moveToTrash(to)
	if errno != 0 && errno != unix.ENOENT {
		return errno
	}
	if errno = from.move(to); errno == 0 {
		j.names = append(j.names, nameChange{from, to, replaced})
	} else if replaced != (place{}) {
		replaced.move(to)
	}
	return errno
}

// syncDir keeps the names in a directory, and what had to happen before for them to be there.
func (j *journal) syncDir(dir int) {
	needed, dirs := map[place]bool{}, map[int]bool{dir: true}
	for i, n := range slices.Backward(j.names) {
		if !dirs[n.from.dir] && !dirs[n.to.dir] && !needed[n.from] && !needed[n.to] {
			continue
		}
		for _, p := range []place{n.from, n.to} {
			if p != (place{}) {
				needed[p] = true
			}
		}
		for _, p := range []place{n.to, n.replaced} {
			if p.dir == j.trash {
				var st unix.Stat_t
				_ = unix.Lstat(p.path(), &st)
				if removed, ok := j.dirs[st.Ino]; ok {
					dirs[removed] = true // it had to be empty
				}
				_ = os.RemoveAll(p.path()) // stays there otherwise, until all is removed
			}
		}
		j.names = slices.Delete(j.names, i, i+1)
	}
}

// loseUnsynced takes back what was not synced, a part of it if there is a seed.
func (j *journal) loseUnsynced(seed uint64) error {
	var rnd *rand.Rand
	names := 0
	if seed != 0 {
		rnd = rand.New(rand.NewPCG(seed, 0))
		names = rnd.IntN(len(j.names) + 1)
	}
	inos := make([]uint64, 0, len(j.files))
	for ino := range j.files {
		inos = append(inos, ino)
	}
	slices.Sort(inos)
	for _, ino := range inos {
		if err := j.files[ino].loseUnsynced(rnd); err != nil {
			return fmt.Errorf("lose writes: %w", err)
		}
	}
	for _, n := range slices.Backward(j.names[names:]) {
		if err := n.undo(); err != nil {
			return fmt.Errorf("lose name %s: %w", n.to.name, err)
		}
	}
	return nil
}

func (c *content) loseUnsynced(rnd *rand.Rand) error {
	var st unix.Stat_t
	if err := unix.Fstat(c.fd, &st); err != nil {
		return err
	}
	// the first sizes changes of the size are kept; each sector with this probability at each write
	sizes, share := 0, 0.0
	if rnd != nil {
		sizes, share = rnd.IntN(len(c.writes)+1), rnd.Float64()
	}
	size := st.Size
	if sizes < len(c.writes) {
		size = c.writes[sizes].size
	}
	stays := map[int64]bool{} // sectors that are not taken further back
	for i, w := range slices.Backward(c.writes) {
		for at, p := w.off, w.old; len(p) > 0; {
			n := min(len(p), int(sector-at%sector))
			switch {
			case stays[at/sector]:
			case w.cut && i < sizes, !w.cut && rnd != nil && rnd.Float64() < share:
				stays[at/sector] = true
			default:
				if _, err := unix.Pwrite(c.fd, p[:n], at); err != nil {
					return err
				}
			}
			at, p = at+int64(n), p[n:]
		}
	}
	return unix.Ftruncate(c.fd, size)
}

func (n nameChange) undo() error {
	if n.from == (place{}) {
		return os.RemoveAll(n.to.path())
	}
	errno := n.to.move(n.from)
	if errno == 0 && n.replaced != (place{}) {
		errno = n.replaced.move(n.to)
	}
	if errno != 0 {
		return errno
	}
	return nil
}

func (p place) path() string { return fmt.Sprintf("/proc/self/fd/%d/%s", p.dir, p.name) }

func (p place) move(to place) syscall.Errno {
	err := unix.Renameat(p.dir, p.name, to.dir, to.name)
	errno, _ := err.(syscall.Errno)
	return errno
}
