package consensus

import "io"

// Entry is one committed command.
type Entry struct {
	Index uint64 // position in the log; rises, with gaps for raft's own entries
	Data  []byte // as given to Propose; may be kept, never changed
}

// Machine is the replicated state. It sees commands only. Apply, Applied, Snapshot and Restore are
// called from one goroutine at a time.
type Machine interface {
	// Apply applies committed entries in order and returns one answer for each. An answer reaches
	// the caller of Propose on the node that proposed the entry. The outcome must depend on the
	// entries and the state alone. Apply cannot return an error: if an entry cannot be applied (an
	// unknown command, a broken disk), Apply must stop the process. entries is valid until Apply
	// returns.
	Apply(entries []Entry) []any
	// AppliedIndex returns the index of the last entry that the state contains, or 0. After a
	// restart that is the last entry that the state has saved.
	AppliedIndex() uint64
	// Sum returns a checksum of the state as of the entry index, or as of the last applied entry if
	// that is earlier; at says which. Masters with the same log have the same sums. Sum returns 0,
	// 0 if it no longer knows the sum. It is safe for concurrent use.
	Sum(index uint64) (at, sum uint64)
	// Snapshot captures the current state. It must be quick: no entry is applied meanwhile.
	Snapshot() (Snapshot, error)
	// Restore replaces the whole state, including Applied, with the output of Snapshot.Stream. An
	// error or a crash during Restore must leave the old state, an empty one (Applied 0) or the new
	// one.
	Restore(r io.Reader) error
}

// Snapshot is a captured state. Stream runs while later entries are applied.
type Snapshot interface {
	Stream(w io.Writer) error
	Release() // called exactly once, even if Stream was not called
}
