package mounts

import (
	"slices"
	"sync"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	freeWorkers  = 32  // most commands at once
	freeTogether = 256 // most orphans in one command
)

// FreeOrphans frees the inodes that have no name and that no session holds open. It does nothing
// until all sessions have said hello, as only then are the open inodes known. After freeing many,
// it schedules another round, since more may follow: the sooner they are freed, the fewer of their
// rows reach the disk.
func (all *Mounts) FreeOrphans() {
	all.mu.Lock()
	known := all.table.Settled()
	all.mu.Unlock()
	freed := 0
	for after, more := lcfs.Ino(0), known; more && !all.term.Over(); {
		var page []state.Orphan
		all.term.View(func(v *state.View) { page = v.Orphans(after, term.PageSize) })
		if more = len(page) == term.PageSize; len(page) > 0 {
			after = page[len(page)-1].Ino
		}
		free := all.freeable(page)
		freed += len(free)
		all.freeOrphans(free)
	}
	if freed >= freeWorkers {
		all.term.Wake()
	}
}

// freeable returns the orphans of a page that no session holds open. From now on no session can
// open them.
func (all *Mounts) freeable(page []state.Orphan) (inos []lcfs.Ino) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, o := range page {
		if all.opens.BeginFree(o.Ino) {
			inos = append(inos, o.Ino)
		}
	}
	return inos
}

// freeOrphans frees inodes, and returns when that has succeeded or failed.
func (all *Mounts) freeOrphans(inos []lcfs.Ino) {
	if len(inos) == 0 {
		return
	}
	together := 1
	if all.term.ClusterAtLeast(state.Release2) {
		together = freeTogether
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, freeWorkers)
	for part := range slices.Chunk(inos, together) {
		slots <- struct{}{}
		running.Go(func() {
			all.free(part)
			<-slots
		})
	}
	running.Wait()
}

func (all *Mounts) free(inos []lcfs.Ino) {
	defer func() {
		all.mu.Lock()
		for _, ino := range inos {
			all.opens.EndFree(ino)
		}
		all.mu.Unlock()
	}()
	var cmd state.Command = &state.FreeOrphans{Inos: inos}
	if len(inos) == 1 { // older masters know only this command
		cmd = &state.FreeOrphan{Ino: inos[0]}
	}
	for more := true; more; {
		r, err := all.term.Propose(cmd)
		if err != nil {
			all.log.Warn("inodes not freed", "first", inos[0], "count", len(inos), "err", err)
			return
		}
		more = r.More
	}
}
