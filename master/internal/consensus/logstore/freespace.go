package logstore

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// The log overwrites allocated blocks, so it can be written on a full disk. Btrfs, ZFS, bcachefs,
// and all filesystems with snapshots may need new blocks even for that. There the node takes no
// command while little room is left (copyRoom), as raft cannot take a command back. If other
// programs fill the disk while commands are under way, these commands wait (RetryUntilRoom).

// RoomPause is the time between two checks of a full disk.
const RoomPause = 100 * time.Millisecond

const (
	leastRoom           = 4 << 20 // bytes; chunkservers leave twice as much
	maxFillRate         = 1 << 30 // bytes that other programs may write in a second
	syncFilesystemEvery = time.Second
)

// copyRoom caches whether the next write to the log needs new blocks while the disk has few.
type copyRoom struct {
	disk disk.Room

	mu    sync.Mutex
	until time.Time // short is valid until this time; guarded by mu
	short bool      // guarded by mu
	tight bool      // other programs could make room short within a second; guarded by mu
	count time.Time // time of the last recount; guarded by mu
}

// LacksRoom reports whether the disk has too little room for the next write. It is called for each
// command, and checks the disk only now and then.
func (l *Store) LacksRoom() bool {
	r := &l.room
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Before(r.until) {
		return r.short
	}
	st := r.disk.Of(l.cfg.Dir)
	left := disk.SpaceOf(st).Free - leastRoom
	r.tight = st.Blocks > 0 && left < maxFillRate && l.isCopyOnWrite()
	r.short = r.tight && left < 0
	r.until = now.Add(RoomPause)
	// other programs may use it up before RoomPause is over
	if left > 0 && left < maxFillRate/int64(time.Second/RoomPause) {
		r.until = now.Add(time.Duration(left) * time.Second / maxFillRate)
	}
	if r.short && time.Since(r.count) > syncFilesystemEvery {
		r.count = now
		go syncFilesystem(l.cfg.Dir)
	}
	return r.short
}

// MayWaitForRoom reports whether other programs could fill the disk before the next write, which
// would then wait indefinitely for room. The answer is as of the last call of LacksRoom.
func (l *Store) MayWaitForRoom() bool {
	r := &l.room
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tight
}

// syncFilesystem syncs the filesystem. Only then does Btrfs report the space of deleted files as
// free; otherwise it takes up to 30 s.
func syncFilesystem(dir string) {
	d, err := os.Open(dir)
	if err != nil {
		return // the next write will report the problem
	}
	defer d.Close()
	_ = unix.Syncfs(int(d.Fd()))
}

// isCopyOnWrite reports whether overwriting the end of the log makes the filesystem allocate new
// blocks.
func (l *Store) isCopyOnWrite() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := len(l.segments)
	return n > 0 && disk.Copies(l.segments[n-1].file, l.segments[n-1].end, maxBatch)
}

// RetryUntilRoom repeats a change that needs no new blocks on most filesystems. After each NoSpace
// error, await decides whether to try again; nil means never.
func RetryUntilRoom(await func() bool, change func() error) error {
	for {
		err := change()
		if lcfs.KindOf(err) != lcfs.NoSpace || await == nil || !await() {
			return err
		}
	}
}
