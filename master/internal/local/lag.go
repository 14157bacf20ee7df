package local

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	heirsLag    = time.Second // raft must close this gap while it holds up all commits
	heirTimeout = 2 * time.Second
)

// MeasureLag returns the age of the oldest confirmed change that another master may lack. isKnown
// is false unless this master leads, and the other one has stored an entry of this term.
func (m *Master) MeasureLag(id lcfs.ServerID) (lag time.Duration, isKnown bool) {
	command, isKnown := m.Node.ReadFirstLacking(id)
	if command == nil {
		return 0, isKnown
	}
	return max(0, time.Since(time.Unix(0, state.EntryTime(command)))), true
}

// ChooseHeir returns the raft name of a voter that can take this master's lead now, and is no
// standby. It returns "" if there is none.
func (m *Master) ChooseHeir(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, heirTimeout)
	defer cancel()
	heirs := callAll(m.Node.Members(), func(other consensus.Member) string {
		row, _ := m.Server(other.ID)
		lag, isKnown := m.MeasureLag(other.ID)
		keepsUp := isKnown && lag < heirsLag && m.Node.HasHeard(other.ID)
		if !other.Voter || !keepsUp || row.State != state.ServerAlive {
			return ""
		}
		r, err := m.Ask(ctx, other.ID) // also shows that its port is open
		if err != nil || r.Standby || r.CannotLead {
			return ""
		}
		return other.Peer
	})
	heirs = slices.DeleteFunc(heirs, func(peer string) bool { return peer == "" })
	if len(heirs) == 0 {
		return ""
	}
	return heirs[rand.IntN(len(heirs))] // the last choice may have failed
}
