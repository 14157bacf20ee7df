package snapshots

import (
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const temporaryFor = 24 * time.Hour

// The name of a temporary snapshot is all that the state knows of its owner: -SESSION-TAG-RANDOM.
func sessionPrefix(sid lcfs.SessionID) string { return state.TemporaryPrefix + sid.String() + "-" }

func tagPrefix(sid lcfs.SessionID, tag uint64) string {
	return fmt.Sprintf("%s%016x-", sessionPrefix(sid), tag)
}

func ownerOf(s state.Snapshot) (sid lcfs.SessionID) {
	text, _, _ := strings.Cut(strings.TrimPrefix(s.Name, state.TemporaryPrefix), "-")
	b, _ := hex.DecodeString(text) // a name without an id belongs to no session
	copy(sid[:], b)
	return sid
}

// TakeTemporary takes a snapshot that belongs to a session, and drops the session's earlier one
// with this tag. Call Flush first. It does nothing once ctx has ended: the mount may have repeated
// the request on its next stream, and may be reading that snapshot. Kinds: Limit, NotPermitted.
func (m *Manager) TakeTemporary(ctx context.Context, scope state.Scope, sid lcfs.SessionID,
	tag uint64) (name string, err error) {
	const op = "take a temporary snapshot"
	m.requests.Lock()
	defer m.requests.Unlock()
	if err := ctx.Err(); err != nil {
		return "", lcfs.E(op, lcfs.Unavailable, err)
	}
	if err := m.checkScope(op, scope); err != nil {
		return "", err
	}
	if err := m.checkBytes(op, scope); err != nil {
		return "", err
	}
	_, all := m.readScheduleAndSnapshots()
	others := 0
	for _, s := range all {
		if s.IsTemporary() && !s.Going && ownerOf(s) == sid && !strings.HasPrefix(s.Name, tagPrefix(sid, tag)) {
			others++
		}
	}
	switch full := temporaryLimit.check(op, all, scope); {
	case others >= maxOfSession:
		return "", lcfs.Errorf(op, lcfs.Limit, "this mount has %d already", others).
			WithRemedy("try again when one is dropped")
	case full != nil:
		return "", full.WithRemedy("try again when one is freed")
	case m.Term.State.IsFull() || m.Room.LowOnSpace() && (m.wouldDroppingFreeEnough(all) || len(m.listProtected()) > 0):
		// makeRoom would drop one new snapshot after another, and never get to the scheduled ones.
		// Each drop also lets writers wait for room, which beside protected snapshots never comes.
		return "", lcfs.Errorf(op, lcfs.Limit, "disks are nearly full").WithRemedy("try again when there is room")
	}
	if _, err := m.dropTagged(sid, tag); err != nil {
		return "", err
	}
	name = fmt.Sprintf("%s%08x", tagPrefix(sid, tag), rand.Uint32())
	s, err := m.takeSnapshot(state.TakeSnapshot{Name: name, Scope: scope}, time.Now())
	return s.Name, err
}

// DropTemporary drops a session's snapshot with this tag. For ctx, see TakeTemporary. Kind
// NotFound.
func (m *Manager) DropTemporary(ctx context.Context, sid lcfs.SessionID, tag uint64) error {
	const op = "drop a temporary snapshot"
	m.requests.Lock()
	defer m.requests.Unlock()
	if err := ctx.Err(); err != nil {
		return lcfs.E(op, lcfs.Unavailable, err)
	}
	found, err := m.dropTagged(sid, tag)
	if !found {
		return lcfs.Errorf(op, lcfs.NotFound,
			"it is gone: the mount's session has ended, a day has passed, disks ran full, or it was deleted")
	}
	return err
}

func (m *Manager) dropTagged(sid lcfs.SessionID, tag uint64) (found bool, err error) {
	_, all := m.readScheduleAndSnapshots()
	for _, s := range all {
		if !s.Going && strings.HasPrefix(s.Name, tagPrefix(sid, tag)) {
			return true, m.dropSnapshot(s)
		}
	}
	return false, nil
}

// dropAbandoned drops the temporary snapshots that are too old, or whose sessions have ended.
func (m *Manager) dropAbandoned(now time.Time) error {
	var over []state.Snapshot
	m.Term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if !s.IsTemporary() || s.Going {
				continue
			}
			// Taken may be by the clock of an earlier leader, and so lie in the future.
			if _, lives := v.Session(ownerOf(s)); !lives || now.Sub(time.Unix(0, s.Taken)).Abs() >= temporaryFor {
				over = append(over, s)
			}
		}
	})
	for _, s := range over {
		if err := m.dropSnapshot(s); err != nil {
			return err
		}
	}
	return nil
}
