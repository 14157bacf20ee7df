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
	byTime = "2006-01-02_15.04" // names of those that got none
	// Latest is what mounts call the newest.
	Latest = "latest"
	// of all that there can be, people have one half and the schedule the other, but for those that
	// are still being freed
	maxAsked     = state.MaxSnapshots / 2
	maxScheduled = state.MaxSnapshots/2 - 50

	flushFor = 8 * time.Second // mounts have to send what they have
)

// List tells which there are, as any master can.
func List(masters interface{ View(func(*state.View)) }) *wire.Snapshots {
	var all []state.Snapshot
	r := &wire.Snapshots{}
	masters.View(func(v *state.View) { all, r.Dir = v.Snapshots(), v.Schedule().Dir })
	balance(all)
	for _, s := range all {
		if !s.Going {
			r.Snapshots = append(r.Snapshots, onWire(s))
		}
	}
	return r
}

// balance spreads what snapshots cost, the oldest first, so that none has less than nothing: when a
// file gets bytes back that only an old snapshot had, the newest is credited with them.
func balance(all []state.Snapshot) {
	for i := len(all) - 1; i > 0; i-- {
		credit := min(0, all[i].Bytes)
		all[i].Bytes -= credit
		all[i-1].Bytes += credit
	}
}

func onWire(s state.Snapshot) *wire.Snapshot {
	return &wire.Snapshot{Number: s.Number, Name: s.Name, Taken: s.Taken, Scheduled: s.Scheduled,
		Bytes: max(0, s.Bytes)}
}

// Take keeps the volume as it is now, under a name or "" for the time, until somebody deletes it.
// It has what programs had been told was done, but for mounts that have not sent that in time:
// without names them. Kinds: Exist; Invalid: no directory can have this name, or no person should;
// Limit: there are too many; NotFound: there is no volume yet; Unsupported: a master is older.
func (k *Manager) Take(ctx context.Context, name string) (taken *wire.Snapshot, without []string, err error) {
	if !k.isVolume() {
		return nil, nil, lcfs.Errorf("take snapshot", lcfs.NotFound, "there is no volume yet; the first mount makes it")
	}
	_, all := k.look()
	if err := mayTake(all, name); err != nil {
		return nil, nil, err
	}
	if err := k.understood(); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, flushFor)
	defer cancel()
	without = k.Mounts.Flush(ctx)
	s, err := k.take(name, false, time.Now())
	return onWire(s), without, err
}

// mayTake reports why a person cannot have another snapshot of this name.
func mayTake(all []state.Snapshot, name string) error {
	const op = "take snapshot"
	asked := 0
	for _, s := range all {
		if !s.Scheduled {
			asked++
		}
		if s.Name == name && !s.Going {
			return lcfs.Errorf(op, lcfs.Exist, "there is a snapshot of this name")
		}
	}
	if asked >= maxAsked {
		return lcfs.Errorf(op, lcfs.Limit, "there are %d that stay until somebody deletes them", asked)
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
	case name == "." || name == ".." || name == Latest || name == "now":
		why = "means something already"
	case name == "":
		why = "is empty"
	case strings.HasPrefix(name, "-"):
		why = `begins with "-", as options do`
	case strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		why = "has characters that cannot be seen"
	default:
		return nil
	}
	return lcfs.Errorf("name snapshot", lcfs.Invalid, "the name %q %s", state.Text(name), why)
}

// take has the log take a snapshot. One without a name gets the time, with a number if need be.
func (k *Manager) take(name string, scheduled bool, now time.Time) (s state.Snapshot, err error) {
	if err := k.understood(); err != nil {
		return s, err
	}
	wish := &state.TakeSnapshot{Name: name, Scheduled: scheduled}
	for n := 1; ; n++ {
		if name == "" {
			if wish.Name = now.Format(byTime); n > 1 {
				wish.Name = fmt.Sprint(wish.Name, "-", n)
			}
		}
		if _, err = k.Term.Propose(wish); name != "" || lcfs.KindOf(err) != lcfs.Exist {
			break
		}
	}
	if err != nil {
		return s, err
	}
	s, err = k.find(wish.Name)
	if err == nil {
		k.log.Info("snapshot taken", "name", s.Name, "by_itself", scheduled)
	}
	return s, err
}

// understood refuses what an older master would stop at.
func (k *Manager) understood() error {
	if k.Understood(&state.SetSchedule{}) { // the newest of these commands
		return nil
	}
	return lcfs.Errorf("take snapshot", lcfs.Unsupported,
		"a master is of an older release, or has not answered since this one leads")
}

func (k *Manager) find(name string) (state.Snapshot, error) {
	_, all := k.look()
	for _, s := range all {
		if s.Name == name && !s.Going {
			return s, nil
		}
	}
	return state.Snapshot{}, lcfs.Errorf("find snapshot", lcfs.NotFound, "there is no snapshot %q", state.Text(name))
}

// Delete drops a snapshot, of whichever kind. Kind NotFound.
func (k *Manager) Delete(name string) error {
	s, err := k.find(name)
	if err != nil {
		return err
	}
	return k.drop(s)
}

// Schedule returns how snapshots are taken, as SetSchedule has it.
func (k *Manager) Schedule() map[string]string {
	s, _ := k.look()
	return map[string]string{"hourly": fmt.Sprint(s.Hourly), "daily": fmt.Sprint(s.Daily),
		"weekly": fmt.Sprint(s.Weekly), "dir": s.Dir}
}

// SetSchedule changes how snapshots are taken: hourly, daily and weekly are how many are kept, dir
// is the name of the directory that has them. Kinds: Invalid, Unsupported.
func (k *Manager) SetSchedule(values map[string]string) error {
	const op = "change schedule"
	s, _ := k.look()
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
	if err := k.understood(); err != nil {
		return err
	}
	_, err := k.Term.Propose(&state.SetSchedule{Schedule: s})
	return err
}
