package consensus

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// The log is written over allocated blocks, so that a full disk takes it. Btrfs, ZFS, bcachefs, and
// all filesystems with snapshots may need new blocks even for that. Then no command is taken while
// there is little room (copyRoom), as raft can take none back. Commands that are
// under way when others fill the disk wait (untilRoom).

const (
	leastRoom = 4 << 20 // bytes; chunkservers leave twice as much
	roomPause = 100 * time.Millisecond
	fastest   = 1 << 30 // bytes that others may write in a second
	roomCount = time.Second
)

// copyRoom knows whether the next write to the log needs new blocks, and the disk has few.
type copyRoom struct {
	disk disk.Room

	mu    sync.Mutex
	until time.Time // how long short counts; guarded by mu
	short bool      // guarded by mu
	tight bool      // guarded by mu: others could make it short within a second
	count time.Time // guarded by mu: when the filesystem last had to count its free blocks
}

// cramped is asked for each command, and looks at the disk now and then.
func (l *logStore) cramped() bool {
	r := &l.room
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Before(r.until) {
		return r.short
	}
	st := r.disk.Of(l.cfg.Dir)
	left := int64(st.Bavail)*st.Bsize - leastRoom
	r.tight = st.Blocks > 0 && left < fastest && l.copies()
	r.short = r.tight && left < 0
	r.until = now.Add(roomPause)
	if left > 0 && left < fastest/int64(time.Second/roomPause) { // others may take it sooner
		r.until = now.Add(time.Duration(left) * time.Second / fastest)
	}
	if r.short && time.Since(r.count) > roomCount {
		r.count = now
		go recount(l.cfg.Dir)
	}
	return r.short
}

// MayWaitForRoom reports whether a command that a node has just taken may have to wait until the
// disk has room, for however long.
func MayWaitForRoom(n *Node) bool {
	r := &n.log.room
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tight
}

// recount has a filesystem write what it has changed. Btrfs says only then that there is room where
// files were deleted, and else takes up to 30 s for it.
func recount(dir string) {
	d, err := os.Open(dir)
	if err != nil {
		return // the next write says more
	}
	defer d.Close()
	_ = unix.Syncfs(int(d.Fd()))
}

// copies reports whether the filesystem copies what is written over at the end of the log.
func (l *logStore) copies() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := len(l.segments)
	return n > 0 && disk.Copies(l.segments[n-1].file, l.segments[n-1].end, maxBatch)
}

// untilRoom repeats a change that needs no room on most disks. While there is none, await decides
// whether to try again; nil: no.
func untilRoom(await func() bool, change func() error) error {
	for {
		err := change()
		if lcfs.KindOf(err) != lcfs.NoSpace || await == nil || !await() {
			return err
		}
	}
}
