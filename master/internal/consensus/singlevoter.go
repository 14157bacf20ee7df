package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	catchUpEvery = time.Second
	catchUpStep  = 1024 // most placeholders that raft has under way at once
)

// singleVoter is the fast path for commands while this node is the only member. No other master has
// to agree, so the goroutine that waits for a command writes it to the log, syncs, applies and
// answers it. That wakes none of raft's goroutines.
//
// The log gets exactly the entries that raft would have written: the next indexes, in raft's term.
// So a crash at any moment leaves the same files as it would without the fast path.
//
// Raft keeps leading, but lags. It catches up through placeholders: for each entry it is given an
// empty command, which gets that entry's index. The log store and the applier skip the
// placeholders. Raft must not append, compare or send entries while it lags, so all calls that make
// it do so come between pause and resume. If raft loses the lead all the same, the log refuses its
// entries and the process ends.
type singleVoter struct {
	n    *Node
	wake chan struct{} // signals that the node has gained or lost the lead
	// failed is the last term in which the log refused a write. That ends the term, as it would in
	// raft: no command may overtake a failed one.
	failed atomic.Uint64

	switching wait.Mutex // held while the path is switched, and while raft catches up
	pauses    int        // guarded by switching
	known     uint64     // raft's last entry; guarded by switching

	// way is held shared while a command is queued, here or in raft. logstore.Store.SetBypassed is
	// called only under both way and switching.
	way sync.RWMutex

	mu     sync.Mutex
	queued []*queuedCommand // guarded by mu

	turn       chan struct{} // holds an item while a goroutine writes to the log
	last, term uint64        // of the log's last entry; guarded by turn
	applying   sync.Mutex    // taken before the turn is released, so batches keep their order
}

// queuedCommand is a command on the fast path.
type queuedCommand struct {
	raft.Log
	taken  bool          // has left the queue; guarded by singleVoter.mu
	done   chan struct{} // closed when answer or err is set
	answer any
	err    error
}

func newSingleVoter(n *Node) *singleVoter {
	return &singleVoter{n: n, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
}

// isActive reports whether commands take the fast path.
func (l *singleVoter) isActive() bool { return l.n.log.IsBypassed() }

// submit queues a command after all earlier ones, here or in raft.
func (l *singleVoter) submit(cmd []byte) (wait func() (any, error)) {
	l.way.RLock()
	defer l.way.RUnlock()
	if !l.isActive() {
		return l.n.replicateCommand(cmd)
	}
	c := &queuedCommand{Log: raft.Log{Type: raft.LogCommand, Data: cmd}, done: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queued = append(l.queued, c)
	return func() (any, error) {
		select {
		case <-c.done:
		case l.turn <- struct{}{}:
			l.commitQueued(c)
			<-c.done
		}
		return c.answer, c.err
	}
}

// commitQueued writes all queued commands with one sync and applies them. It does nothing if
// another goroutine has already taken wanted, which may be nil. The caller has the turn, and
// commitQueued releases it, so the next batch is written while this one is applied.
func (l *singleVoter) commitQueued(wanted *queuedCommand) {
	batch := l.takeQueued(wanted)
	stored, err := l.storeBatch(batch)
	l.applying.Lock()
	defer l.applying.Unlock()
	<-l.turn
	if stored > 0 {
		entries := make([]Entry, stored)
		for i, c := range batch[:stored] {
			entries[i] = Entry{c.Index, c.Data}
		}
		for i, answer := range l.n.applier.applyEntries(entries) {
			batch[i].answer = answer
		}
	}
	for i, c := range batch {
		if i >= stored {
			c.err = err
		}
		close(c.done)
	}
}

func (l *singleVoter) takeQueued(wanted *queuedCommand) (batch []*queuedCommand) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if wanted != nil && wanted.taken {
		return nil
	}
	batch, l.queued = l.queued, nil
	for _, c := range batch {
		c.taken = true
	}
	return batch
}

// storeBatch appends a batch to the log, and returns how many of its commands are synced. err
// applies to the remaining commands. The caller has the turn.
func (l *singleVoter) storeBatch(batch []*queuedCommand) (stored int, err error) {
	if len(batch) == 0 {
		return 0, nil
	}
	if l.failed.Load() == l.term {
		return 0, l.n.notLeaderError("propose", nil)
	}
	entries := make([]*raft.Log, len(batch))
	for i, c := range batch {
		c.Index, c.Term = l.last+1+uint64(i), l.term
		entries[i] = &c.Log
	}
	if err = l.n.log.StoreEntries(entries); err != nil {
		// Unknown even on a full disk: part of the write may be on disk and count after a crash
		err = lcfs.E("propose", lcfs.Unknown, err)
		l.failed.Store(l.term)
		l.n.ceded.Store(l.term)
		l.n.signalLeadChange()
		l.wakeLoop()
	}
	_, last := l.n.log.Bounds()
	stored, l.last = int(last-l.last), last
	return stored, err
}

func (l *singleVoter) wakeLoop() { wait.Wake(l.wake) }

// run turns the fast path on whenever possible, and has raft catch up, until the node closes.
func (l *singleVoter) run() {
	tick := l.n.cfg.Loops.NewTicker(catchUpEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.n.ctx.Done():
			return
		case <-tick.C:
		case <-l.wake:
		}
		// an error means that the node closes, or has lost the lead
		if l.failed.Load() == l.n.raft.CurrentTerm() && l.n.raft.State() == raft.Leader {
			_ = l.n.startElection()
		}
		l.switching.Lock()
		if l.isActive() {
			_ = l.catchRaftUp()
		} else if l.mayActivate() {
			_ = l.n.callRaft("lead alone", l.activate)
		}
		l.switching.Unlock()
	}
}

// mayActivate reports whether the node leads and has no other member, and the log has room for a
// barrier. The caller holds switching.
func (l *singleVoter) mayActivate() bool {
	n := l.n
	return l.pauses == 0 && n.leadingTerm() != 0 && len(n.Members()) == 1 && n.isOnlyVoter() &&
		!n.log.IsInReserve() && !n.log.LacksRoom()
}

// activate turns the fast path on, once raft has applied all its entries. The caller holds
// switching.
func (l *singleVoter) activate() error {
	l.way.Lock()
	defer l.way.Unlock()
	last, err := l.n.appendBarrier()
	if err != nil || last.Term != l.n.leadingTerm() || last.Term != l.n.raft.CurrentTerm() {
		return err
	}
	l.known, l.last, l.term = last.Index, last.Index, last.Term
	l.n.log.SetBypassed(true)
	return l.n.cfg.Fault.At("consensus.lone.begin")
}

// catchRaftUp gives raft a placeholder for each applied entry. The caller holds switching.
func (l *singleVoter) catchRaftUp() error {
	n := l.n
	return n.callRaft("catch up", func() error {
		for applied := n.applier.applied.Load(); l.known < applied; {
			last := min(applied, l.known+catchUpStep)
			var f raft.ApplyFuture
			for range last - l.known {
				f = n.raft.Apply(nil, 0)
			}
			err := f.Error()
			if err == nil {
				err = n.cfg.Fault.At("consensus.lone.catchup")
			}
			if err != nil || f.Index() != last {
				err := lcfs.Errorf("catch up", lcfs.IO, "raft does not follow the log to entry %d: %v", last, err)
				n.log.MarkBroken(err) // the next process finds all entries in the log
				return err
			}
			l.known = last
		}
		return nil
	})
}

// pause sends commands through raft again. If it returns nil, raft knows the whole log, and the
// caller must call resume.
func (l *singleVoter) pause() error {
	l.switching.Lock()
	defer l.switching.Unlock()
	if l.isActive() {
		l.way.Lock()
		defer l.way.Unlock()
		l.turn <- struct{}{}
		l.commitQueued(nil)
		if err := l.catchRaftUp(); err != nil {
			return err
		}
		if err := l.n.cfg.Fault.At("consensus.lone.end"); err != nil {
			return err
		}
		l.n.log.SetBypassed(false)
	}
	l.pauses++
	return nil
}

// resume ends a pause. The fast path is back within a second, if it is possible.
func (l *singleVoter) resume() {
	l.switching.Lock()
	defer l.switching.Unlock()
	l.pauses--
}

// runPaused runs f during a pause.
func (l *singleVoter) runPaused(f func() error) error {
	if err := l.pause(); err != nil {
		return err
	}
	defer l.resume()
	return f()
}
