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

// FreeOrphans frees the inodes that have no name and that no session holds open. It skips a volume
// until all its sessions have said hello, as only then are the open inodes known. After freeing
// many, it schedules another round, since more may follow: the sooner they are freed, the fewer of
// their rows reach the disk.
func (vs *Volumes) FreeOrphans() {
	freed := 0
	for after, more := lcfs.Ino(0), true; more && !vs.term.Over(); {
		pages := map[lcfs.VolumeNumber][]state.Orphan{}
		vs.term.View(func(v *state.View) {
			page := v.Orphans(after, term.PageSize)
			more = len(page) == term.PageSize
			for _, o := range page {
				n := v.VolumeOfInode(o.Ino)
				pages[n], after = append(pages[n], o), o.Ino
			}
		})
		var running sync.WaitGroup
		for n, page := range pages {
			if all := vs.Of(n); all != nil && all.isSettled() {
				free, _ := all.claimUnopenedOrphans(page)
				freed += len(free)
				running.Go(func() { all.freeOrphans(free) })
			}
		}
		running.Wait()
	}
	if freed >= freeWorkers {
		vs.term.Wake()
	}
}

func (all *Mounts) isSettled() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.table.Settled()
}

// freeRound is a call of freeOrphansWithin for which requests wait.
type freeRound struct {
	over     chan struct{}
	complete bool // read it after over is closed
}

// nextFreeRound returns a round that begins after this call, and frees the orphans within a
// project. All callers share the round until it begins. It never begins if the term is over.
func (all *Mounts) nextFreeRound(project lcfs.ProjectID) *freeRound {
	all.mu.Lock()
	defer all.mu.Unlock()
	next, running := all.rounds[project]
	if next == nil {
		next = &freeRound{over: make(chan struct{})}
		all.rounds[project] = next
	}
	if !running {
		all.term.Go(func() { all.runFreeRounds(project) })
	}
	return next
}

// runFreeRounds runs the rounds of a project until no request waits for one.
func (all *Mounts) runFreeRounds(project lcfs.ProjectID) {
	for {
		all.mu.Lock()
		r := all.rounds[project]
		if all.rounds[project] = nil; r == nil {
			delete(all.rounds, project)
			all.mu.Unlock()
			return
		}
		all.mu.Unlock()
		r.complete = all.freeOrphansWithin(project)
		close(r.over)
		time.Sleep(roundPause)
	}
}

// freeOrphansWithin does the work of FreeOrphans in a project with its inner projects. It reports
// whether all these orphans are gone, including those that another call frees.
func (all *Mounts) freeOrphansWithin(project lcfs.ProjectID) (complete bool) {
	complete = all.isSettled()
	freed := 0
	for after, more := lcfs.Ino(0), complete; more && !all.term.Over(); {
		var page []state.Orphan
		all.view(func(v *state.View) {
			page = v.Orphans(after, term.PageSize)
			if more = len(page) == term.PageSize; len(page) > 0 {
				after = page[len(page)-1].Ino
			}
			page = orphansWithin(v, project, page)
		})
		free, taken := all.claimUnopenedOrphans(page)
		freed += len(free)
		complete = all.freeOrphans(free) && complete
		all.awaitFreed(taken)
	}
	if freed >= freeWorkers {
		all.term.Wake()
	}
	return complete && !all.term.Over()
}

// orphansWithin removes from a page the orphans that do not count against a project.
func orphansWithin(v *state.View, project lcfs.ProjectID, page []state.Orphan) []state.Orphan {
	within := map[lcfs.ProjectID]bool{}
	return slices.DeleteFunc(page, func(o state.Orphan) bool {
		n, _ := v.Inode(o.Ino)
		id := n.Project()
		if _, known := within[id]; !known {
			within[id] = slices.ContainsFunc(v.ProjectChain(id), func(p state.Project) bool { return p.ID == project })
		}
		return !within[id]
	})
}

// claimUnopenedOrphans returns the orphans of a page that no session holds open. From now on no
// session can open them. taken lists the orphans that another call is freeing.
func (all *Mounts) claimUnopenedOrphans(page []state.Orphan) (inos, taken []lcfs.Ino) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, o := range page {
		if all.opens.Freeing(o.Ino) {
			taken = append(taken, o.Ino)
		} else if all.opens.BeginFree(o.Ino) {
			inos = append(inos, o.Ino)
		}
	}
	return inos, taken
}

// awaitFreed waits until no call is freeing these inodes.
func (all *Mounts) awaitFreed(inos []lcfs.Ino) {
	for ; !all.term.Over(); time.Sleep(roundPause) {
		all.mu.Lock()
		busy := slices.ContainsFunc(inos, all.opens.Freeing)
		all.mu.Unlock()
		if !busy {
			return
		}
	}
}

// freeOrphans frees inodes, and reports whether that has succeeded.
func (all *Mounts) freeOrphans(inos []lcfs.Ino) bool {
	if len(inos) == 0 {
		return true
	}
	var running sync.WaitGroup
	var failed atomic.Bool
	slots := make(chan struct{}, freeWorkers)
	for part := range slices.Chunk(inos, freeTogether) {
		slots <- struct{}{}
		running.Go(func() {
			if err := all.proposeFree(part); err != nil {
				all.log.Warn("inodes not freed", "first", part[0], "count", len(part), "err", err)
				failed.Store(true)
			}
			<-slots
		})
	}
	running.Wait()
	return !failed.Load()
}

func (all *Mounts) proposeFree(inos []lcfs.Ino) error {
	defer func() {
		all.mu.Lock()
		for _, ino := range inos {
			all.opens.EndFree(ino)
		}
		all.mu.Unlock()
	}()
	for more := true; more; {
		r, err := all.term.Propose(&state.FreeOrphans{Inos: inos})
		if err != nil {
			return err
		}
		more = r.More
	}
	return nil
}
