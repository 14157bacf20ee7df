package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
)

const (
	catchUpEvery = time.Second
	catchUpStep  = 1024 // most placeholders that raft has under way at once
)

// lone is the fast path for commands while this node is the only member. No other master has to
// agree, so the goroutine that waits for a command writes it to the log, syncs, applies and answers
// it. That wakes none of raft's goroutines.
//
// The log gets exactly the entries that raft would have written: the next indexes, in raft's term.
// So a crash at any moment leaves the same files as it would without the fast path.
//
// Raft keeps leading, but lags. It catches up through placeholders: for each entry it is given an
// empty command, which gets that entry's index. The log store and the applier skip the
// placeholders. Raft must not append, compare or send entries while it lags, so all calls that make
// it do so come between pause and resume. If raft loses the lead all the same, the log refuses its
// entries and the process ends.
type lone struct {
	n    *Node
	wake chan struct{} // signals that the node has gained or lost the lead
	// failed is the last term in which the log refused a write. That ends the term, as it would in
	// raft: no command may overtake a failed one.
	failed atomic.Uint64

	switching sync.Mutex // held while the path is switched, and while raft catches up
	pauses    int        // guarded by switching
	known     uint64     // raft's last entry; guarded by switching

	// way is held shared while a command is queued, here or in raft. logstore.Store.SetBypassed is
	// called only under both way and switching.
	way sync.RWMutex

	mu     sync.Mutex
	queued []*loneCommand // guarded by mu

	turn       chan struct{} // holds an item while a goroutine writes to the log
	last, term uint64        // of the log's last entry; guarded by turn
	applying   sync.Mutex    // taken before the turn is released, so batches keep their order
}

// loneCommand is a command on the fast path.
type loneCommand struct {
	raft.Log
	taken  bool          // has left the queue; guarded by lone.mu
	done   chan struct{} // closed when answer or err is set
	answer any
	err    error
}

func newLone(n *Node) *lone {
	return &lone{n: n, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
}

// on reports whether commands take the fast path.
func (l *lone) on() bool { return l.n.log.IsBypassed() }

// submit queues a command after all earlier ones, here or in raft.
func (l *lone) submit(cmd []byte) (wait func() (any, error)) {
	l.way.RLock()
	defer l.way.RUnlock()
	if !l.on() {
		return l.n.replicateCommand(cmd)
	}
	c := &loneCommand{Log: raft.Log{Type: raft.LogCommand, Data: cmd}, done: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queued = append(l.queued, c)
	return func() (any, error) {
		select {
		case <-c.done:
		case l.turn <- struct{}{}:
			l.commit(c)
			<-c.done
		}
		return c.answer, c.err
	}
}

// commit writes all queued commands with one sync and applies them. It does nothing if another
// goroutine has already taken wanted, which may be nil. The caller has the turn, and commit
// releases it, so the next batch is written while this one is applied.
func (l *lone) commit(wanted *loneCommand) {
	batch := l.take(wanted)
	stored, err := l.store(batch)
	l.applying.Lock()
	defer l.applying.Unlock()
	<-l.turn
	if stored > 0 {
		entries := make([]Entry, stored)
		for i, c := range batch[:stored] {
			entries[i] = Entry{c.Index, c.Data}
		}
		for i, answer := range l.n.applier.apply(entries) {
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

func (l *lone) take(wanted *loneCommand) (batch []*loneCommand) {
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

// store appends a batch to the log, and returns how many of its commands are synced. err applies to
// the remaining commands. The caller has the turn.
func (l *lone) store(batch []*loneCommand) (stored int, err error) {
	if len(batch) == 0 {
		return 0, nil
	}
	if l.failed.Load() == l.term {
		return 0, l.n.notLeading("propose", nil)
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
		l.n.changed()
		l.poke()
	}
	_, last := l.n.log.Bounds()
	stored, l.last = int(last-l.last), last
	return stored, err
}

func (l *lone) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run turns the fast path on whenever possible, and has raft catch up, until the node closes.
func (l *lone) run() {
	tick := time.NewTicker(catchUpEvery)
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
			_ = l.n.campaign()
		}
		l.switching.Lock()
		if l.on() {
			_ = l.catchUp()
		} else if l.mayBegin() {
			_ = l.n.ask("lead alone", l.begin)
		}
		l.switching.Unlock()
	}
}

// mayBegin reports whether the node leads and has no other member, and the log has room for a
// barrier. The caller holds switching.
func (l *lone) mayBegin() bool {
	n := l.n
	return l.pauses == 0 && n.leads() != 0 && len(n.Members()) == 1 && n.alone() &&
		!n.log.IsInReserve() && !n.log.LacksRoom()
}

// begin turns the fast path on, once raft has applied all its entries. The caller holds switching.
func (l *lone) begin() error {
	l.way.Lock()
	defer l.way.Unlock()
	last, err := l.n.barrier()
	if err != nil || last.Term != l.n.leads() || last.Term != l.n.raft.CurrentTerm() {
		return err
	}
	l.known, l.last, l.term = last.Index, last.Index, last.Term
	l.n.log.SetBypassed(true)
	return l.n.cfg.Fault.At("consensus.lone.begin")
}

// catchUp gives raft a placeholder for each applied entry. The caller holds switching.
func (l *lone) catchUp() error {
	n := l.n
	return n.ask("catch up", func() error {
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
func (l *lone) pause() error {
	l.switching.Lock()
	defer l.switching.Unlock()
	if l.on() {
		l.way.Lock()
		defer l.way.Unlock()
		l.turn <- struct{}{}
		l.commit(nil)
		if err := l.catchUp(); err != nil {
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
func (l *lone) resume() {
	l.switching.Lock()
	defer l.switching.Unlock()
	l.pauses--
}

// withRaft runs f during a pause.
func (l *lone) withRaft(f func() error) error {
	if err := l.pause(); err != nil {
		return err
	}
	defer l.resume()
	return f()
}
