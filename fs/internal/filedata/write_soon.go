package filedata

import (
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// How long files gather before their flush, so that they share a commit.
const (
	soonAfter   = 20 * time.Millisecond  // see FlushSoon
	closedAfter = 400 * time.Millisecond // see NoteClose
)

// flushTimer gathers files for a flush that begins at most delay after each was added.
type flushTimer struct {
	delay time.Duration
	due   chan struct{}         // signals that the delay is over
	files map[lcfs.Ino]struct{} // guarded by Data.mu
}

func newFlushTimer(delay time.Duration) flushTimer {
	return flushTimer{delay: delay, due: make(chan struct{}, 1)}
}

// add adds a file. The caller holds Data.mu.
func (t *flushTimer) add(ino lcfs.Ino) {
	if t.files == nil {
		t.files = map[lcfs.Ino]struct{}{}
		time.AfterFunc(t.delay, func() { wait.Wake(t.due) })
	}
	t.files[ino] = struct{}{}
}

// FlushSoon has Run flush a file's dirty bytes after a moment. It never blocks.
func (d *Data) FlushSoon(ino lcfs.Ino) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[ino] != nil {
		d.soon.add(ino)
	}
}

// flushSoonFiles begins to flush the files of FlushSoon. Their commit would hurry a batch that
// carries files, and that batch holds the latest truncations back. So they leave with it instead.
func (d *Data) flushSoonFiles() {
	d.mu.Lock()
	if len(d.closed.carried) > 0 {
		for ino := range d.soon.files {
			d.afterClose.add(ino)
		}
		clear(d.soon.files)
	}
	d.mu.Unlock()
	d.flushDue(&d.soon)
}

// flushDue begins to flush the files of a timer, in the order of pinAll.
func (d *Data) flushDue(t *flushTimer) {
	d.mu.Lock()
	due := t.files
	t.files = nil
	d.mu.Unlock()
	hasJobs := false
	for _, ino := range slices.Sorted(maps.Keys(due)) {
		withLockedFile(d, ino, func(f *file) {
			if !f.isBackingOff() && f.startJobs(everything, chunkio.Job{Later: true}) {
				d.FlushSoon(ino) // for the bytes whose older version is in flight
			}
			hasJobs = hasJobs || len(f.jobs) > 0
		})
	}
	if hasJobs {
		d.FlushCarried()
	}
}
