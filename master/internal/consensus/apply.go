package consensus

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

// applier adapts a Machine to raft.FSM, and passes each command on exactly once. Raft calls its
// methods from one goroutine. While raft has only placeholders to apply, singleVoter calls
// applyEntries concurrently.
type applier struct {
	machine Machine
	applied atomic.Uint64 // the machine's last applied index
	// while this node takes a snapshot: the snapshot's applied index plus one; otherwise 0
	captured atomic.Uint64
	stop     <-chan struct{}
	fault    *fault.Set
	seen     uint64  // index of the last entry from raft
	entries  []Entry // re-used
}

func (a *applier) Apply(e *raft.Log) any { return a.ApplyBatch([]*raft.Log{e})[0] }

// ApplyBatch implements raft.BatchingFSM. It skips entries that the state already has.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	done := a.applied.Load()
	a.entries = a.entries[:0]
	for _, l := range logs {
		if l.Type == raft.LogCommand && l.Index > done {
			a.entries = append(a.entries, Entry{l.Index, l.Data})
		}
	}
	a.seen = logs[len(logs)-1].Index
	if len(a.entries) == 0 {
		return make([]any, len(logs))
	}
	answers := a.applyEntries(a.entries)
	if len(answers) == len(logs) {
		return answers
	}
	all := make([]any, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand && l.Index > done {
			all[i], answers = answers[0], answers[1:]
		}
	}
	return all
}

// applyEntries passes one or more committed entries to the machine.
func (a *applier) applyEntries(entries []Entry) []any {
	if err := a.fault.At("consensus.apply"); err != nil {
		panic(err) // a committed entry cannot be refused
	}
	answers := a.machine.Apply(entries)
	a.applied.Store(entries[len(entries)-1].Index)
	return answers
}

// Snapshot implements raft.FSM.
func (a *applier) Snapshot() (raft.FSMSnapshot, error) {
	if a.applied.Load() > a.seen { // raft would label the snapshot with too low an index
		return nil, errors.New("the log is still being replayed")
	}
	s, err := a.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	a.captured.Store(a.applied.Load() + 1)
	return capturedSnapshot{s, a}, nil
}

// Restore implements raft.FSM.
func (a *applier) Restore(r io.ReadCloser) error {
	if err := a.machine.Restore(r); err != nil {
		return err
	}
	a.applied.Store(a.machine.AppliedIndex())
	a.seen = a.machine.AppliedIndex()
	return nil
}

// capturedSnapshot adapts a Snapshot to raft.FSMSnapshot. Writing it ends early when the node is
// closed.
type capturedSnapshot struct {
	Snapshot
	a *applier
}

func (c capturedSnapshot) Persist(sink raft.SnapshotSink) error {
	return c.Stream(stoppableWriter{sink, c.a.stop}) // raft closes or cancels the sink
}

func (c capturedSnapshot) Release() {
	c.a.captured.Store(0)
	c.Snapshot.Release()
}

type stoppableWriter struct {
	io.Writer
	stop <-chan struct{}
}

func (s stoppableWriter) Write(p []byte) (int, error) {
	select {
	case <-s.stop:
		return 0, lcfs.Errorf("write snapshot", lcfs.Interrupted, "the master is being stopped")
	default:
		return s.Writer.Write(p)
	}
}
