//go:build linux

package disk

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// patience is how long Room.Of waits for a disk.
const patience = time.Second

// Space is the room of a filesystem, in bytes.
type Space struct {
	Total int64 // includes the blocks that are reserved for root
	Used  int64
	Free  int64 // for an ordinary user
}

// SpaceOf returns the room that a statfs describes. Its blocks have f_frsize bytes; f_bsize is only
// the best size of a write, and is 256 times as much with virtiofs.
func SpaceOf(st unix.Statfs_t) Space {
	unit := int64(st.Frsize)
	return Space{Total: int64(st.Blocks) * unit, Used: int64(st.Blocks-st.Bfree) * unit, Free: int64(st.Bavail) * unit}
}

// Capacity returns the bytes that are used or free.
func (s Space) Capacity() int64 { return s.Used + s.Free }

// Room reports the free space of a filesystem, and never waits long for a filesystem that hangs.
// The zero value is ready.
type Room struct {
	mu     sync.Mutex
	answer chan struct{} // closed when the running statfs has returned; guarded by mu
	last   unix.Statfs_t // guarded by mu

	statfs func(dir string, st *unix.Statfs_t) error // nil: unix.Statfs; set by tests
}

// Of returns the statfs of dir, which must be the same in each call. While the filesystem hangs, Of
// returns the previous result. Zeros mean that the filesystem has never answered, or has failed.
func (r *Room) Of(dir string) unix.Statfs_t {
	r.mu.Lock()
	answer := r.answer
	if answer == nil {
		answer = make(chan struct{})
		r.answer = answer
		go r.runStatfs(dir, answer)
	}
	r.mu.Unlock()
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case <-answer:
	case <-late.C:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

func (r *Room) runStatfs(dir string, answer chan struct{}) {
	statfs := r.statfs
	if statfs == nil {
		statfs = unix.Statfs
	}
	var st unix.Statfs_t
	if statfs(dir, &st) != nil {
		st = unix.Statfs_t{}
	}
	r.mu.Lock()
	r.last, r.answer = st, nil
	r.mu.Unlock()
	close(answer)
}
