package filedata

import (
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
)

// soonAfter is how long the files of FlushSoon gather, so that they share a commit.
const soonAfter = 20 * time.Millisecond

// FlushSoon has Run flush a file's dirty bytes after a moment. It never blocks.
func (d *Data) FlushSoon(ino lcfs.Ino) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[ino] == nil {
		return
	}
	if d.soon == nil {
		d.soon = map[lcfs.Ino]struct{}{}
		time.AfterFunc(soonAfter, func() { wait.Wake(d.soonDue) })
	}
	d.soon[ino] = struct{}{}
}

// flushDue begins to flush the files of FlushSoon, in the order of pinAll.
func (d *Data) flushDue() {
	d.mu.Lock()
	due := d.soon
	d.soon = nil
	d.mu.Unlock()
	var jobs []*job
	for _, ino := range slices.Sorted(maps.Keys(due)) {
		withLockedFile(d, ino, func(f *file) {
			if !f.isBackingOff() && f.startJobs(everything, chunkio.Job{}) {
				d.FlushSoon(ino) // for the bytes whose older version is in flight
			}
			jobs = f.appendJobsInFlight(jobs, 0)
		})
	}
	d.hurryJobs(jobs)
}
