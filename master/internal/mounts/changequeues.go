package mounts

import (
	"context"
	"sync"
	"time"

	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	turnLimit  = 10 * time.Millisecond // time that a mount has for its change before the next one's turn
	queueLimit = 5 * time.Second       // longest wait for a turn: some mounts wait for many inodes and change nothing
)

// changeQueues orders mounts that want to change the same inodes at the same time. Of all changes
// based on the same record only one succeeds, so a refused mount waits for its turn before it tries
// again. Turns are advisory: they block no change, and cost almost nothing when unused.
type changeQueues struct {
	mu sync.Mutex
	of map[lcfs.Ino]*inodeQueue // the inodes that a mount waits for, or has just waited for
}

type inodeQueue struct {
	next    chan struct{} // held by the mount whose turn is next; the rest wait in order
	changed chan struct{} // has one element if the inode was changed since the last turn
	last    time.Time     // when the last turn began; guarded by next
	users   int           // guarded by changeQueues.mu
}

// awaitTurn returns when it is the caller's turn to change the inodes, after queueLimit, or when
// ctx ends.
func (all *changeQueues) awaitTurn(ctx context.Context, inos []lcfs.Ino) {
	ctx, cancel := context.WithTimeout(ctx, queueLimit)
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
		t.awaitTurn(ctx)
		time.AfterFunc(turnLimit, func() { // a mount that arrives until then waits for this change
			all.mu.Lock()
			defer all.mu.Unlock()
			if t.users--; t.users == 0 {
				delete(all.of, ino)
			}
		})
	}
}

func (t *inodeQueue) awaitTurn(ctx context.Context) {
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

// passTurns gives the turn to the next mount for each inode that a commit has changed.
func (all *changeQueues) passTurns(c *meta.Commit) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range c.Inodes {
		if t := all.of[c.Inodes[i].Ino]; t != nil {
			wait.Wake(t.changed)
		}
	}
}
