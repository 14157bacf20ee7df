package snapshots

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Schedule returns the schedule in the form that SetSchedule takes.
func (m *Manager) Schedule() map[string]string {
	s, _ := m.readScheduleAndSnapshots()
	values := formatNumbers(s)
	values["dir"] = s.Dir
	m.Term.View(func(v *state.View) { values["recent"] = strconv.Itoa(v.RecentToKeep()) })
	return values
}

// ScheduleBeforeOff returns the last numbers of a schedule that is off, or nil.
func (m *Manager) ScheduleBeforeOff() (values map[string]string) {
	m.Term.View(func(v *state.View) {
		if s, ok := v.ScheduleBeforeOff(); ok {
			values = formatNumbers(s)
		}
	})
	return values
}

func formatNumbers(s state.Schedule) map[string]string {
	return map[string]string{"hourly": fmt.Sprint(s.Hourly), "daily": fmt.Sprint(s.Daily), "weekly": fmt.Sprint(s.Weekly)}
}

// SetSchedule changes the schedule. The keys recent, hourly, daily and weekly say how many
// snapshots to keep; dir names the directory that shows them. After recent=0, no recent snapshot
// can be read. Kinds: Invalid, Unsupported.
func (m *Manager) SetSchedule(values map[string]string) error {
	old, _ := m.readScheduleAndSnapshots()
	s, err := parseSchedule(old, values)
	if err != nil {
		return err
	}
	recent, err := parseRecent(values)
	if err != nil {
		return err
	}
	commands := []state.Command{&state.SetSchedule{Schedule: s}}
	switch { // a schedule that is off has its numbers, even if the term ends in between
	case s.IsOff() && !old.IsOff():
		commands = slices.Insert(commands, 0, state.SetScheduleBeforeOff(old))
	case old.IsOff() && !s.IsOff():
		commands = append(commands, state.SetScheduleBeforeOff(old))
	}
	if recent != nil {
		commands = append(commands, state.SetRecent(*recent))
	}
	m.requests.Lock()
	defer m.requests.Unlock()
	for _, c := range commands {
		if _, err := m.Term.Propose(c); err != nil {
			return err
		}
	}
	if recent != nil && *recent == 0 {
		_, err = m.dropAllRecent()
	}
	return err
}

// parseRecent returns the value of the key recent, or nil.
func parseRecent(values map[string]string) (*int, error) {
	text, given := values["recent"]
	if !given {
		return nil, nil
	}
	count, err := strconv.Atoi(text)
	if err != nil || count < 0 || count > maxRecent {
		return nil, lcfs.Errorf("change schedule", lcfs.Invalid, "recent=%s is no number from 0 to %d", text, maxRecent)
	}
	return &count, nil
}

// parseSchedule returns s with new values.
func parseSchedule(s state.Schedule, values map[string]string) (state.Schedule, error) {
	const op = "change schedule"
	counts := map[string]*uint32{"hourly": &s.Hourly, "daily": &s.Daily, "weekly": &s.Weekly}
	for key, value := range values {
		if n := counts[key]; n != nil {
			v, err := strconv.ParseUint(value, 10, 32)
			if err != nil {
				return s, lcfs.Errorf(op, lcfs.Invalid, "%s=%s is no number of snapshots", key, value)
			}
			*n = uint32(v)
		} else if key == "recent" { // see parseRecent
			continue
		} else if key != "dir" {
			return s, lcfs.Errorf(op, lcfs.Invalid, "there is no %q: there are recent, hourly, daily, weekly and dir",
				key)
		} else if err := checkName(value); err != nil {
			return s, err
		} else {
			s.Dir = value
		}
	}
	if n := uint64(s.Hourly) + uint64(s.Daily) + uint64(s.Weekly); n > maxScheduled {
		return s, lcfs.Errorf(op, lcfs.Invalid, "%d snapshots: at most %d are kept", n, maxScheduled)
	}
	return s, nil
}

// CountDoomed returns the number of snapshots that the leader would drop at once after a change of
// the schedule or of the setting protect. It returns nil if the change is invalid.
func (m *Manager) CountDoomed(change *wire.RetentionChange) *uint32 {
	old, all := m.readScheduleAndSnapshots()
	s, err := parseSchedule(old, change.Schedule)
	protect := m.readProtect()
	if err == nil && change.Protect != nil {
		var value string
		value, err = clustersetting.Protect.Parse(*change.Protect)
		protect, _ = time.ParseDuration(value)
	}
	if err != nil {
		return nil
	}
	doomed := len(listDoomed(s, protect, selectScheduled(all), time.Local))
	keep, err := parseRecent(change.Schedule)
	if err != nil {
		return nil
	}
	if keep != nil {
		w := m.readRecentWish()
		doomed += max(0, min(len(w.recent), w.keep)-*keep)
	}
	return new(uint32(doomed))
}
