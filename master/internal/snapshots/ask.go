package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	byTime   = "2006-01-02_15.04" // layout of the name of a snapshot that was given none
	bySecond = byTime + ".05"
	// Latest is the name under which mounts show the newest snapshot.
	Latest = "latest"
	byUTC  = ".utc" // mounts show the snapshots by their times there, for Samba

	flushFor   = 8 * time.Second // time for mounts to flush before a snapshot
	brieflyFor = time.Second     // likewise, before a scheduled or a recent one
)

// Take takes a manual snapshot, which stays until a person deletes it. An empty name stands for
// the current time. The snapshot includes all changes that programs were told are done, except
// those of the mounts in without, which did not flush in time.
//
// Kinds: Exist; Invalid, the name is impossible or misleading; Limit, there are too many snapshots;
// NotFound, there is no volume yet; NotPermitted, the volume's snapshots are off.
func (m *Manager) Take(ctx context.Context, by Taker, scope state.Scope,
	name string) (taken *wire.Snapshot, without []string, err error) {
	if err := m.checkMayTake(by, scope, name); err != nil {
		return nil, nil, err
	}
	without = m.Flush(ctx, scope)
	m.requests.Lock()
	defer m.requests.Unlock()
	if err := m.checkMayTake(by, scope, name); err != nil { // other requests have gone on meanwhile
		return nil, nil, err
	}
	s, err := m.takeSnapshot(state.TakeSnapshot{Name: name, Scope: scope}, time.Now())
	if err == nil {
		m.recordTaker(s, by)
	}
	return snapshotToWire(s), without, err
}

// Flush asks the mounts in a scope for their pending changes, and names those that did not confirm
// in time.
func (m *Manager) Flush(ctx context.Context, scope state.Scope) (without []string) {
	ctx, cancel := wait.WithTimeout(ctx, flushFor)
	defer cancel()
	return m.Mounts.Flush(ctx, scope)
}

// flushBriefly comes before a snapshot that nobody has asked for. Without it, the snapshot would
// have the new files of the last seconds without their bytes. It leaves a slow mount behind.
func (m *Manager) flushBriefly() {
	ctx, cancel := wait.WithTimeout(m.Term.Context(), min(brieflyFor, m.Minute/4))
	defer cancel()
	m.Mounts.FlushBriefly(ctx)
}

// checkMayTake returns an error if a manual snapshot of this name is not allowed.
func (m *Manager) checkMayTake(by Taker, scope state.Scope, name string) error {
	const op = "take snapshot"
	if err := m.checkScope(op, scope); err != nil {
		return err
	}
	if slices.ContainsFunc(List(m.Term, scope).Snapshots, func(s *wire.Snapshot) bool { return s.Name == name }) {
		return lcfs.Errorf(op, lcfs.Exist, "there is a snapshot of this name")
	}
	_, all := m.readScheduleAndSnapshots()
	places := &clientLimit
	if by.IsOperator {
		places = &manualLimit
	}
	if err := places.check(op, all, scope); err != nil {
		if !by.IsOperator {
			return err.WithRemedy("ask the operator to delete some")
		}
		return err
	}
	if err := m.checkBytes(op, scope); err != nil || name == "" {
		return err
	}
	return checkName(name)
}

// checkScope returns an error if a snapshot with this scope would be empty, or its volume is
// suspended.
func (m *Manager) checkScope(op string, scope state.Scope) (err error) {
	if !m.hasRoot(scope) {
		return lcfs.Errorf(op, lcfs.NotFound, "there is no volume yet").WithRemedy("the first mount makes it")
	}
	m.Term.View(func(v *state.View) {
		if row, ok := v.Volume(scope.Owner()); ok && v.Rules(row.Project).NoSnapshots {
			err = lcfs.Errorf(op, lcfs.NotPermitted, "the snapshots of the volume %s are off", row.Name).
				WithRemedy("the operator turns them on with 'lcfs volume set %s --snapshots on'", row.Name)
		} else {
			err = v.RefuseSuspended(op, lcfs.Busy, scope.Owner())
		}
	})
	return err
}

// checkName refuses names that a directory cannot have, or that would be misread.
func checkName(name string) error {
	why := ""
	switch {
	case len(name) > lcfs.MaxName:
		why = fmt.Sprintf("is longer than %d bytes", lcfs.MaxName)
	case strings.Contains(name, "/"):
		why = `has a "/" in it`
	case name == "." || name == ".." || name == Latest || name == "now" || name == byUTC:
		why = "means something already"
	case name == "":
		why = "is empty"
	case strings.HasPrefix(name, state.TemporaryPrefix):
		why = `begins with "-", as options do`
	case strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		why = "has characters that cannot be seen"
	default:
		return nil
	}
	return lcfs.Errorf("name snapshot", lcfs.Invalid, "the name %q %s", state.CleanText(name), why)
}

// takeSnapshot proposes a snapshot. An unnamed snapshot is named after the time.
func (m *Manager) takeSnapshot(wish state.TakeSnapshot, now time.Time) (s state.Snapshot, err error) {
	scope := m.widenScope(wish.Scope)
	return m.takeNamed(cmp.Or(wish.Name, now.Format(byTime)), wish.Name == "", scope, func(name string) state.Command {
		return &state.TakeSnapshot{Name: name, Scheduled: wish.Scheduled, Scope: scope}
	})
}

// widenScope returns the scope for a command: a cluster with one volume stores AllVolumes.
func (m *Manager) widenScope(scope state.Scope) state.Scope {
	m.Term.View(func(v *state.View) {
		if !v.KnowsScopes() {
			scope = state.AllVolumes
		}
	})
	return scope
}

// takeNamed proposes the command that takes a snapshot. With mayNumber, it adds a number to a name
// that is in use.
func (m *Manager) takeNamed(wanted string, mayNumber bool, scope state.Scope,
	makeCommand func(name string) state.Command) (s state.Snapshot, err error) {
	release, err := m.SyncLog.Hold(m.Term.Context())
	if err != nil {
		return s, err
	}
	defer release()
	name := wanted
	_, err = m.Term.Propose(makeCommand(name))
	for n := 2; mayNumber && lcfs.KindOf(err) == lcfs.Exist; n++ {
		name = state.NumberedName(wanted, n)
		_, err = m.Term.Propose(makeCommand(name))
	}
	if err != nil {
		return s, err
	}
	s, err = m.findSnapshot(m.qualifiedName(state.Snapshot{Name: name, Scope: scope}))
	if err == nil {
		m.logChange("snapshot taken", s)
	}
	return s, err
}

// logChange logs a recent snapshot only for debugging, as one comes and goes each minute.
func (m *Manager) logChange(what string, s state.Snapshot) {
	level := slog.LevelInfo
	if s.Recent {
		level = slog.LevelDebug
	}
	m.log.Log(context.Background(), level, what, "name", m.qualifiedName(s), "by_itself", s.Scheduled || s.Recent)
}

func (m *Manager) qualifiedName(s state.Snapshot) (name string) {
	m.Term.View(func(v *state.View) { name = v.QualifiedName(s) })
	return name
}

// findSnapshot returns the snapshot with a qualified name.
func (m *Manager) findSnapshot(name string) (state.Snapshot, error) {
	_, all := m.readScheduleAndSnapshots()
	for _, s := range all {
		if !s.Going && s.Name == path.Base(name) && m.qualifiedName(s) == name {
			return s, nil
		}
	}
	return state.Snapshot{}, lcfs.Errorf("find snapshot", lcfs.NotFound, "there is no snapshot %q", state.CleanText(name))
}

// Delete drops a snapshot of any kind. That of a further volume is named VOLUME/NAME. Kind
// NotFound.
func (m *Manager) Delete(name string) error {
	s, err := m.findSnapshot(name)
	if err != nil {
		return err
	}
	return m.dropSnapshot(s)
}
