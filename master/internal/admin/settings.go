package admin

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/internal/units"
	"lcfs/master/internal/backups"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/report"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// options lists the settings whose value is one of a few words. The first word is the default. The
// state stores them by name (View.Option), so a new one needs only a line here.
var options = map[string][]string{
	replicas.OptionBalance:  replicas.Paces,
	replicas.OptionCoding:   replicas.Codings,
	report.OptionTwoMasters: report.TwoMasters,
}

// times lists the settings whose value is a time up to maxAge, with their defaults.
var times = map[string]time.Duration{
	replicas.OptionCodingAfter: replicas.DefaultCodingAfter,
	replicas.OptionBackupHold:  replicas.DefaultBackupHold,
	backups.OptionEvery:        backups.DefaultEvery,
	snapshots.OptionProtect:    0,
}

// Settings returns all settings of the cluster by name.
func (l *Leader) Settings() (values map[string]string) {
	l.Term.View(func(v *state.View) { values = ReadSettings(v) })
	return values
}

// ReadSettings is Settings for any master. A master that has no state yet has no settings.
func ReadSettings(v *state.View) map[string]string {
	c, ok := v.Cluster()
	if !ok {
		return map[string]string{}
	}
	s := c.Settings
	values := map[string]string{"replicas": fmt.Sprint(s.Replicas), "min-replicas": fmt.Sprint(s.MinReplicas),
		"erase-after": time.Duration(s.EraseAfter).String()}
	for name, allowed := range options {
		if values[name] = v.Option(name); values[name] == "" {
			values[name] = allowed[0]
		}
	}
	for name, otherwise := range times {
		values[name] = v.TimeOption(name, otherwise).String()
	}
	return values
}

// ChangeSettings checks the given settings and then changes them. Kinds: Invalid; VersionMismatch
// if a master does not know a setting; NoSpace if shards would become replicas that do not fit.
func (l *Leader) ChangeSettings(values map[string]string) error {
	l.Term.ReadCluster()
	old := l.Term.Cluster().Settings
	next := settingsChange{settings: old, options: map[string]string{}}
	for key, value := range values {
		if err := l.parseSetting(&next, key, strings.ToLower(strings.TrimSpace(value))); err != nil {
			return err
		}
	}
	if err := l.checkChange(&next); err != nil {
		return err
	}
	var commands []state.Command
	if next.settings != old { // propose this change first, as the state may refuse it
		commands = append(commands, &state.PutSettings{Settings: next.settings})
	}
	// in reverse order, so that coding-after is in force before coding begins
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(next.options))) {
		commands = append(commands, &state.SetOption{Name: name, Value: next.options[name]})
	}
	for _, c := range commands {
		if _, err := l.Term.Propose(c); err != nil {
			return err
		}
	}
	l.Term.ReadCluster()
	if len(commands) > 0 {
		l.Replicas.CodingChanged()
	}
	l.Term.Wake()
	return nil
}

const opSet = "change settings"

// settingsChange holds the settings that one call asks for.
type settingsChange struct {
	settings state.Settings
	options  map[string]string
}

// parseSetting adds one setting to a change.
func (l *Leader) parseSetting(next *settingsChange, key, value string) error {
	if on, ok := units.ParseSwitch(value); ok {
		if word := map[bool]string{true: "on", false: "off"}[on]; slices.Contains(options[key], word) {
			value = word
		} else if key == snapshots.OptionProtect && !on {
			value = "0"
		}
	}
	var err error
	ok, want := true, "a number"
	_, isTime := times[key]
	switch allowed := options[key]; {
	case key == "replicas":
		next.settings.Replicas, err = parseCount(value)
	case key == "min-replicas":
		next.settings.MinReplicas, err = parseCount(value)
	case key == "erase-after":
		var d time.Duration
		d, ok = units.ParseDuration(value)
		next.settings.EraseAfter, want = int64(d), "a time such as 20s"
	case isTime:
		var d time.Duration
		d, ok = parseAge(value)
		next.options[key], want = d.String(), wantAge
	case allowed == nil:
		return lcfs.Errorf(opSet, lcfs.Invalid, "%q is not a setting: there are %s", key,
			strings.Join(slices.Sorted(maps.Keys(l.Settings())), ", "))
	case !slices.Contains(allowed, value):
		return lcfs.Errorf(opSet, lcfs.Invalid, "%s=%s: want %s", key, value, strings.Join(allowed, ", "))
	default:
		next.options[key] = value
	}
	if err != nil || !ok {
		return lcfs.Errorf(opSet, lcfs.Invalid, "%s cannot be %q: want %s", key, value, want)
	}
	return nil
}

// checkChange refuses a change that the masters or the disks do not allow.
func (l *Leader) checkChange(next *settingsChange) error {
	coding, version, release := next.options[replicas.OptionCoding], state.WithSnapshots, "0.2"
	if coding == "on" {
		version, release = state.WithShards, "0.3"
	}
	if period, _ := parseAge(next.options[snapshots.OptionProtect]); period > 0 {
		version, release = state.WithEdits, "0.4"
	}
	if len(next.options) > 0 && !l.Term.ClusterReaches(version) {
		return lcfs.Errorf(opSet, lcfs.VersionMismatch, "%s runs an lcfs older than %s, or does not answer",
			l.Term.OlderMaster(), release)
	}
	// A code stands for one value of replicas: with another value, shards become replicas first.
	uncodes := coding == "off" || next.settings.Replicas != l.Term.Cluster().Settings.Replicas
	if uncodes && l.Settings()[replicas.OptionCoding] == "on" {
		return l.Replicas.RoomForReplicas(int(next.settings.Replicas))
	}
	return nil
}

func parseCount(text string) (uint8, error) {
	n, err := strconv.ParseUint(text, 10, 8)
	return uint8(n), err
}

const (
	maxAge  = 365 * units.Day
	wantAge = "a time from 0 to 365d, such as 30m, 24h or 7d"
)

// parseAge reads a time from 0 to maxAge.
func parseAge(text string) (age time.Duration, ok bool) {
	age, ok = units.ParseDuration(text)
	return age.Round(time.Millisecond), ok && age >= 0 && age <= maxAge
}
