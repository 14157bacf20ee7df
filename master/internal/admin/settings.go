package admin

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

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
	values := map[string]string{}
	for _, s := range clustersetting.All {
		switch s {
		case clustersetting.Replicas:
			values[s.Name] = fmt.Sprint(c.Settings.Replicas)
		case clustersetting.MinReplicas:
			values[s.Name] = fmt.Sprint(c.Settings.MinReplicas)
		case clustersetting.EraseAfter:
			values[s.Name] = time.Duration(c.Settings.EraseAfter).String()
		case clustersetting.Compress:
			row, _ := v.In(lcfs.FirstVolume).Keyring()
			k, _ := keys.ParseKeyring(row.Data) // nil before the first mount
			values[s.Name] = map[bool]string{false: "off", true: "on"}[status.CompressesVolume(k)]
		default:
			values[s.Name] = v.Setting(s)
		}
	}
	return values
}

// ChangeSettings checks the given settings and then changes them. Kinds: Invalid; NoSpace if
// shards would become replicas that do not fit.
func (l *Leader) ChangeSettings(values map[string]string) error {
	l.Term.ReadCluster()
	old := l.Term.Cluster().Settings
	next := settingsChange{settings: old, options: map[string]string{}}
	for key, value := range values {
		if err := l.parseSetting(&next, key, value); err != nil {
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
func (l *Leader) parseSetting(next *settingsChange, key, text string) error {
	s := clustersetting.Find(key)
	if s == nil {
		return lcfs.Errorf(opSet, lcfs.Invalid, "%q is not a setting: there are %s", key,
			strings.Join(slices.Sorted(maps.Keys(l.Settings())), ", "))
	}
	value, err := s.Parse(text)
	if err != nil {
		return lcfs.E(opSet, lcfs.Invalid, err)
	}
	count, _ := strconv.Atoi(value)
	delay, _ := time.ParseDuration(value)
	switch s {
	case clustersetting.Replicas:
		next.settings.Replicas = uint8(count)
	case clustersetting.MinReplicas:
		next.settings.MinReplicas = uint8(count)
	case clustersetting.EraseAfter:
		next.settings.EraseAfter = int64(delay)
	case clustersetting.Compress:
		if value != l.Settings()[key] {
			return lcfs.Errorf(opSet, lcfs.NotPermitted, "no master can change the rule for compression").
				WithRemedy("run this on the machine that made the volume, while it is mounted")
		}
	default:
		next.options[key] = value
	}
	return nil
}

// checkChange refuses a change that the disks do not allow.
func (l *Leader) checkChange(next *settingsChange) error {
	// A code stands for one value of replicas: with another value, shards become replicas first.
	coding := clustersetting.Coding.Name
	uncodes := next.options[coding] == "off" || next.settings.Replicas != l.Term.Cluster().Settings.Replicas
	if uncodes && l.Settings()[coding] == "on" {
		return l.Replicas.RoomForReplicas(int(next.settings.Replicas))
	}
	return nil
}
