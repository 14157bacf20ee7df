package term

import (
	"crypto/hmac"

	"lcfs/master/internal/state"
	"lcfs/pkg/wire"
)

// Position returns the position of the newest applied command, with a proof, or nil if the log no
// longer has that command. A caller that first reads the state and then sends the position with its
// answer lets the receiver know how far the log had come.
func (t *Term) Position() *wire.LogPosition {
	if t.Node == nil { // in tests
		return nil
	}
	index, incarnation := t.Node.AppliedIndex(), uint32(t.Cluster().Incarnation)
	last, succeeded := t.position.Load(), t.Lineage().Succeeded
	hasSameMasters := last != nil && last.Incarnation == incarnation && last.Succeeded == succeeded
	if hasSameMasters && last.Index == index {
		return last
	}
	command, _ := t.Node.ReadCommand(index)
	if command == nil {
		return nil
	}
	p := &wire.LogPosition{Incarnation: incarnation, Index: index, Time: state.EntryTime(command)}
	proof := t.Secrets().PositionProof(p.Incarnation, p.Index, p.Time)
	p.Proof = proof[:]
	if succeeded != 0 {
		proof := t.Secrets().SuccessionProof(succeeded)
		p.Succeeded, p.SuccessionProof = succeeded, proof[:]
	}
	t.position.Store(p)
	return p
}

// Lacks reports whether this log lacks the command that a mount or chunkserver says was applied.
// Trimmed commands count as present. The sender may be wrong or lie: see Proven.
func (t *Term) Lacks(p *wire.LogPosition) bool {
	have := uint32(t.Cluster().Incarnation)
	if p.GetIndex() == 0 || p.Incarnation != have {
		return p.GetIncarnation() > have
	}
	command, known := t.Node.ReadCommand(p.Index)
	return known && state.EntryTime(command) != p.Time
}

// Proven reports whether p carries a valid proof from the masters.
func (t *Term) Proven(p *wire.LogPosition) bool {
	want := t.Secrets().PositionProof(p.Incarnation, p.Index, p.Time)
	return hmac.Equal(p.Proof, want[:])
}

// ProvesSuccessor reports whether p comes from restored masters that have replaced these. p may be
// nil.
func (t *Term) ProvesSuccessor(p *wire.LogPosition) bool {
	if !t.Lineage().IsReplacedBy(p.GetSucceeded()) {
		return false
	}
	want := t.Secrets().SuccessionProof(p.Succeeded)
	return hmac.Equal(p.SuccessionProof, want[:])
}
