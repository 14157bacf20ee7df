package master

import (
	"context"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Each master that may run beside this one knows state.NewestVersion. So a leader raises the
// cluster version before it serves, and no other part asks for the version. Two steps keep older
// masters out:
//
//   - A master whose state has a lower version does not start while an older master answers. It has
//     not opened its log by then, so its earlier program can go on.
//   - An older master that starts later stops at the log entry before the new version. Its state
//     stays whole, and a new program goes on from there.

func (m *Master) hasNewestVersion() (yes bool) {
	m.self.State.View(func(v *state.View) { yes = v.ClusterVersion() >= state.NewestVersion })
	return yes
}

// refuseOlderMasters is the first step. Kind VersionMismatch.
func (m *Master) refuseOlderMasters(ctx context.Context) error {
	if m.hasNewestVersion() {
		return nil
	}
	return m.self.CheckVersions(ctx)
}

// raiseClusterVersion raises the version of a new cluster, or of the state of an earlier release.
func (l *leader) raiseClusterVersion() error {
	if l.m.hasNewestVersion() {
		return nil
	}
	// A master of 0.5 would apply the new version without its effects. It does not know this
	// command, which all later masters refuse for its missing name.
	if _, err := l.term.Propose(&state.TakeRecent{}); lcfs.KindOf(err) != lcfs.Invalid {
		return err
	}
	_, err := l.term.Propose(state.RaiseTo(state.NewestVersion))
	return err
}
