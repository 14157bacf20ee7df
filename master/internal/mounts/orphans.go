package mounts

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
)

const (
	freeWorkers  = 32  // most commands at once
	freeTogether = 256 // most orphans in one command
	// after a round that a mount has asked for: programs may retry failed writes in a loop
	roundPause = 10 * time.Millisecond
)

// FreeOrphans frees the inodes that have no name and that no session holds open. It does nothing
// until all sessions have said hello, as only then are the open inodes known. After freeing many,
// it schedules another round, since more may follow: the sooner they are freed, the fewer of their
// rows reach the disk.
func (all *Mounts) FreeOrphans() {
	all.freeing.Lock()
	defer all.freeing.Unlock()
	all.freeAll()
}

// freeRound is a round of FreeOrphans for which requests wait.
type freeRound struct {
	over     chan struct{}
	complete bool // read it after over is closed
}

// nextRound returns a round that begins after this call. All callers share the round until it
// begins. The round never begins if the term is over.
func (all *Mounts) nextRound() *freeRound {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.round != nil {
		return all.round
	}
	r := &freeRound{over: make(chan struct{})}
	all.round = r
	all.term.Go(func() {
		all.freeing.Lock()
		defer all.freeing.Unlock()
		all.mu.Lock()
		all.round = nil
		all.mu.Unlock()
		r.complete = all.freeAll()
		close(r.over)
		time.Sleep(roundPause)
	})
	return r
}

// freeAll does the work of FreeOrphans, and reports whether it could do all of it. The caller holds
// all.freeing.
func (all *Mounts) freeAll() (complete bool) {
	all.mu.Lock()
	complete = all.table.Settled()
	all.mu.Unlock()
	freed := 0
	for after, more := lcfs.Ino(0), complete; more && !all.term.Over(); {
		var page []state.Orphan
		all.term.View(func(v *state.View) { page = v.Orphans(after, term.PageSize) })
		if more = len(page) == term.PageSize; len(page) > 0 {
			after = page[len(page)-1].Ino
		}
		free := all.freeable(page)
		freed += len(free)
		complete = all.freeOrphans(free) && complete
	}
	if freed >= freeWorkers {
		all.term.Wake()
	}
	return complete && !all.term.Over()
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

// freeOrphans frees inodes, and reports whether that has succeeded.
func (all *Mounts) freeOrphans(inos []lcfs.Ino) bool {
	if len(inos) == 0 {
		return true
	}
	together := 1
	if all.term.ClusterAtLeast(state.Release2) {
		together = freeTogether
	}
	var running sync.WaitGroup
	var failed atomic.Bool
	slots := make(chan struct{}, freeWorkers)
	for part := range slices.Chunk(inos, together) {
		slots <- struct{}{}
		running.Go(func() {
			if err := all.free(part); err != nil {
				all.log.Warn("inodes not freed", "first", part[0], "count", len(part), "err", err)
				failed.Store(true)
			}
			<-slots
		})
	}
	running.Wait()
	return !failed.Load()
}

func (all *Mounts) free(inos []lcfs.Ino) error {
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
			return err
		}
		more = r.More
	}
	return nil
}
