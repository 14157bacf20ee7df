package mounts

import (
	"context"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	turnLimit = 10 * time.Millisecond // for a change by who had the turn before
	lineLimit = 5 * time.Second       // for one's own turn: some may wait for many and change nothing
)

// turns are for mounts that want to change the same inodes at the same time. Of all who make a
// change from the same record only one gets through; so who was refused waits for a turn before the
// next try. Turns keep nobody from changing anything, and so cost next to nothing if they are not
// used.
type changeQueues struct {
	mu sync.Mutex
	of map[lcfs.Ino]*inodeQueue // that somebody waits for, or has just waited for
}

type inodeQueue struct {
	next    chan struct{} // taken by the one whose turn is next; the others wait in their order
	changed chan struct{} // has one element if the inode was changed since the last turn
	last    time.Time     // when that was; guarded by next
	users   int           // guarded by turns.mu
}

// await returns when it is somebody's turn to change inodes, or that takes too long, or ctx has
// ended.
func (all *changeQueues) await(ctx context.Context, inos []lcfs.Ino) {
	ctx, cancel := context.WithTimeout(ctx, lineLimit)
	defer cancel()
	for _, ino := range inos {
		all.mu.Lock()
		t := all.of[ino]
		if t == nil {
			t = &inodeQueue{next: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
			all.of[ino] = t
		}
		t.users++
		all.mu.Unlock()
		t.await(ctx)
		time.AfterFunc(turnLimit, func() { // who comes until then waits for this one's change
			all.mu.Lock()
			defer all.mu.Unlock()
			if t.users--; t.users == 0 {
				delete(all.of, ino)
			}
		})
	}
}

func (t *inodeQueue) await(ctx context.Context) {
	select {
	case t.next <- struct{}{}:
	case <-ctx.Done():
		return
	}
	late := time.NewTimer(time.Until(t.last.Add(turnLimit)))
	defer late.Stop()
	select {
	case <-t.changed:
	case <-late.C:
	case <-ctx.Done():
	}
	t.last = time.Now()
	<-t.next
}

// changed lets the next ones have their turn.
func (all *changeQueues) changed(c *meta.Commit) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range c.Inodes {
		if t := all.of[c.Inodes[i].Ino]; t != nil {
			select {
			case t.changed <- struct{}{}:
			default:
			}
		}
	}
}
