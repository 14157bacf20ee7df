package snapshots

import (
	"cmp"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

const (
	cleanUpPrefix = "clean-up-"
	cleanUpFor    = 7 * units.Day
)

func expiryOf(cleanUp state.Snapshot) time.Time { return time.Unix(0, cleanUp.Taken).Add(cleanUpFor) }

// TakeCleanUp takes the snapshot that keeps the files which a clean-up removes. Call Flush first.
// Neither full disks nor a volume's limit of bytes refuse it, as a clean-up is the first step to
// more room. Kinds: Limit, NotPermitted.
func (m *Manager) TakeCleanUp(scope state.Scope) (name string, err error) {
	const op = "take the snapshot of a clean-up"
	m.requests.Lock()
	defer m.requests.Unlock()
	if err := m.checkScope(op, scope); err != nil {
		return "", err
	}
	_, all := m.readScheduleAndSnapshots()
	if err := cleanUpLimit.check(op, all, scope); err != nil {
		return "", err.WithRemedy("wait until one expires, or ask the operator to delete some")
	}
	scope = m.widenScope(scope)
	s, err := m.takeNamed(cleanUpPrefix+time.Now().Format(bySecond), true, scope,
		func(name string) state.Command { return &state.TakeCleanUp{Name: name, Scope: scope} })
	return s.Name, err
}

// dropExpiredCleanUps drops the snapshots of clean-ups whose time is over. A snapshot that is found
// long overdue gets up to an hour more, because the clock may be wrong.
func (m *Manager) dropExpiredCleanUps(now time.Time) error {
	_, all := m.readScheduleAndSnapshots()
	due := map[uint64]time.Time{}
	for _, s := range all {
		overdue := now.Sub(expiryOf(s))
		if !s.CleanUp || s.Going || overdue < 0 {
			continue
		}
		due[s.Number] = cmp.Or(m.cleanUpsDue[s.Number], now.Add(min(overdue, time.Hour)))
		if now.Before(due[s.Number]) {
			continue
		}
		if err := m.dropSnapshot(s); err != nil {
			return err
		}
	}
	m.cleanUpsDue = due
	return nil
}
