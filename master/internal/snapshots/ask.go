package snapshots

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	byTime = "2006-01-02_15.04" // layout of the name of a snapshot that was given none
	// Latest is the name under which mounts show the newest snapshot.
	Latest = "latest"
	byUTC  = ".utc" // mounts show the snapshots by their times there, for Samba
	// Manual and scheduled snapshots each get half of the limit. The schedule leaves room for
	// temporary snapshots, and for those that are still being freed.
	maxAsked     = state.MaxSnapshots / 2
	maxScheduled = state.MaxSnapshots/2 - 50

	flushFor = 8 * time.Second // time for mounts to flush before a snapshot
)

type viewer interface{ View(func(*state.View)) }

// List returns the snapshots, without those that are being freed. It works on any master.
func List(masters viewer) *wire.Snapshots { return listWithPrefix(masters, state.TemporaryPrefix) }

// listWithPrefix is List with only those temporary snapshots whose names begin with prefix.
func listWithPrefix(masters viewer, prefix string) *wire.Snapshots {
	var all []state.Snapshot
	r := &wire.Snapshots{}
	masters.View(func(v *state.View) { all, r.Dir = v.Snapshots(), v.Schedule().Dir })
	carryNegativeSizes(all)
	for _, s := range all {
		if s.Going {
			continue
		}
		if r.Newest = s.Number; !s.IsTemporary() {
			r.Snapshots = append(r.Snapshots, snapshotToWire(s))
		} else if strings.HasPrefix(s.Name, prefix) {
			r.Temporary = append(r.Temporary, snapshotToWire(s))
		}
	}
	return r
}

// carryNegativeSizes moves negative sizes to older snapshots; all is ordered oldest first. A size
// turns negative when a file gets back bytes that only an old snapshot had, because the newest
// snapshot is credited with them.
func carryNegativeSizes(all []state.Snapshot) {
	for i := len(all) - 1; i > 0; i-- {
		credit := min(0, all[i].Bytes)
		all[i].Bytes -= credit
		all[i-1].Bytes += credit
	}
}

func snapshotToWire(s state.Snapshot) *wire.Snapshot {
	return &wire.Snapshot{Number: s.Number, Name: s.Name, Taken: s.Taken, Scheduled: s.Scheduled,
		Bytes: max(0, s.Bytes)}
}

// Take takes a manual snapshot, which stays until a person deletes it. An empty name stands for the
// current time. The snapshot includes all changes that programs were told are done, except those of
// the mounts in without, which did not flush in time. Kinds: Exist; Invalid, the name is impossible
// or misleading; Limit, there are too many snapshots; NotFound, there is no volume yet;
// Unsupported, a master is of an older release.
func (m *Manager) Take(ctx context.Context, name string) (taken *wire.Snapshot, without []string, err error) {
	if !m.volumeExists() {
		return nil, nil, lcfs.Errorf("take snapshot", lcfs.NotFound, "there is no volume yet").
			WithRemedy("the first mount makes it")
	}
	_, all := m.readScheduleAndSnapshots()
	if err := checkMayTake(all, name); err != nil {
		return nil, nil, err
	}
	if err := m.checkVersion(); err != nil {
		return nil, nil, err
	}
	without = m.Flush(ctx)
	s, err := m.takeSnapshot(name, false, time.Now())
	return snapshotToWire(s), without, err
}

// Flush asks the mounts for their pending changes, and names those that did not confirm in time.
func (m *Manager) Flush(ctx context.Context) (without []string) {
	ctx, cancel := context.WithTimeout(ctx, flushFor)
	defer cancel()
	return m.Mounts.Flush(ctx)
}

// checkMayTake returns an error if a manual snapshot of this name is not allowed.
func checkMayTake(all []state.Snapshot, name string) error {
	const op = "take snapshot"
	asked := 0
	for _, s := range all {
		if s.IsManual() {
			asked++
		}
		if s.Name == name && !s.Going {
			return lcfs.Errorf(op, lcfs.Exist, "there is a snapshot of this name")
		}
	}
	if asked >= maxAsked {
		return lcfs.Errorf(op, lcfs.Limit, "there are already %d snapshots that stay until they are deleted", asked)
	}
	if name == "" {
		return nil
	}
	return checkName(name)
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

// takeSnapshot proposes a snapshot. An unnamed snapshot is named after the time, plus a number if
// that name is taken.
func (m *Manager) takeSnapshot(name string, scheduled bool, now time.Time) (s state.Snapshot, err error) {
	if err := m.checkVersion(); err != nil {
		return s, err
	}
	wish := &state.TakeSnapshot{Name: name, Scheduled: scheduled}
	for n := 1; ; n++ {
		if name == "" {
			if wish.Name = now.Format(byTime); n > 1 {
				wish.Name = fmt.Sprint(wish.Name, "-", n)
			}
		}
		if _, err = m.Term.Propose(wish); name != "" || lcfs.KindOf(err) != lcfs.Exist {
			break
		}
	}
	if err != nil {
		return s, err
	}
	s, err = m.findSnapshot(wish.Name)
	if err == nil {
		m.log.Info("snapshot taken", "name", s.Name, "by_itself", scheduled)
	}
	return s, err
}

// checkVersion returns an error unless all masters support the snapshot commands. An older master
// would stop at them.
func (m *Manager) checkVersion() error {
	if m.Term.ClusterReaches(state.WithSnapshots) {
		return nil
	}
	return lcfs.Errorf("take snapshot", lcfs.Unsupported,
		"a master runs lcfs 0.1, or has not answered since this leader was elected")
}

func (m *Manager) findSnapshot(name string) (state.Snapshot, error) {
	_, all := m.readScheduleAndSnapshots()
	for _, s := range all {
		if s.Name == name && !s.Going {
			return s, nil
		}
	}
	return state.Snapshot{}, lcfs.Errorf("find snapshot", lcfs.NotFound, "there is no snapshot %q", state.CleanText(name))
}

// Delete drops a snapshot of any kind. Kind NotFound.
func (m *Manager) Delete(name string) error {
	s, err := m.findSnapshot(name)
	if err != nil {
		return err
	}
	return m.dropSnapshot(s)
}

// Schedule returns the schedule in the form that SetSchedule takes.
func (m *Manager) Schedule() map[string]string {
	s, _ := m.readScheduleAndSnapshots()
	return map[string]string{"hourly": fmt.Sprint(s.Hourly), "daily": fmt.Sprint(s.Daily),
		"weekly": fmt.Sprint(s.Weekly), "dir": s.Dir}
}

// SetSchedule changes the schedule. The keys hourly, daily and weekly say how many snapshots to
// keep; dir names the directory that shows them. Kinds: Invalid, Unsupported.
func (m *Manager) SetSchedule(values map[string]string) error {
	const op = "change schedule"
	s, _ := m.readScheduleAndSnapshots()
	counts := map[string]*uint32{"hourly": &s.Hourly, "daily": &s.Daily, "weekly": &s.Weekly}
	for key, value := range values {
		if n := counts[key]; n != nil {
			v, err := strconv.ParseUint(value, 10, 32)
			if err != nil {
				return lcfs.Errorf(op, lcfs.Invalid, "%s=%s is no number of snapshots", key, value)
			}
			*n = uint32(v)
		} else if key != "dir" {
			return lcfs.Errorf(op, lcfs.Invalid, "there is no %q: there are hourly, daily, weekly and dir", key)
		} else if err := checkName(value); err != nil {
			return err
		} else {
			s.Dir = value
		}
	}
	if n := uint64(s.Hourly) + uint64(s.Daily) + uint64(s.Weekly); n > maxScheduled {
		return lcfs.Errorf(op, lcfs.Invalid, "%d snapshots: at most %d are kept", n, maxScheduled)
	}
	if err := m.checkVersion(); err != nil {
		return err
	}
	_, err := m.Term.Propose(&state.SetSchedule{Schedule: s})
	return err
}
