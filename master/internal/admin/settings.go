package admin

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// options lists the settings whose value is one of a few words. The first word is the default. The
// state stores them by name (state.Option), so a new one needs only a line here.
var options = map[string][]string{replicas.OptionBalance: replicas.Paces}

// Settings returns all settings of the cluster by name.
func (l *Leader) Settings() map[string]string {
	s := l.Term.Cluster().Settings
	values := map[string]string{"replicas": fmt.Sprint(s.Replicas), "min-replicas": fmt.Sprint(s.MinReplicas),
		"erase-after": time.Duration(s.EraseAfter).String()}
	l.Term.View(func(v *state.View) {
		for name, allowed := range options {
			if values[name] = state.Option(v, name); values[name] == "" {
				values[name] = allowed[0]
			}
		}
	})
	return values
}

// ChangeSettings checks the given settings and then changes them. Kinds: Invalid; VersionMismatch
// if a master does not know a setting.
func (l *Leader) ChangeSettings(values map[string]string) error {
	const op = "change settings"
	l.Term.ReadCluster()
	old := l.Term.Cluster().Settings
	s := old
	var changes []state.Command
	for key, value := range values {
		var err error
		switch allowed := options[key]; {
		case key == "replicas":
			s.Replicas, err = parseCount(value)
		case key == "min-replicas":
			s.MinReplicas, err = parseCount(value)
		case key == "erase-after":
			var d time.Duration
			d, err = time.ParseDuration(value)
			s.EraseAfter = int64(d)
		case allowed == nil:
			return lcfs.Errorf(op, lcfs.Invalid, "%q is not a setting: there are %s", key,
				strings.Join(slices.Sorted(maps.Keys(l.Settings())), ", "))
		case !slices.Contains(allowed, value):
			return lcfs.Errorf(op, lcfs.Invalid, "%s=%s: want %s", key, value, strings.Join(allowed, ", "))
		default:
			changes = append(changes, &state.SetOption{Name: key, Value: value})
		}
		if err != nil {
			want := map[bool]string{true: "a time such as 20s", false: "a number"}[key == "erase-after"]
			return lcfs.Errorf(op, lcfs.Invalid, "%s cannot be %q: want %s", key, value, want)
		}
	}
	if len(changes) > 0 && !l.Term.ClusterReaches(state.Release2) {
		return lcfs.Errorf(op, lcfs.VersionMismatch, "a master is of an older release, or does not answer")
	}
	if s != old { // propose this change first, as the state may refuse it
		changes = slices.Insert(changes, 0, state.Command(&state.PutSettings{Settings: s}))
	}
	for _, c := range changes {
		if _, err := l.Term.Propose(c); err != nil {
			return err
		}
	}
	l.Term.ReadCluster()
	l.Term.Wake()
	return nil
}

func parseCount(text string) (uint8, error) {
	n, err := strconv.ParseUint(text, 10, 8)
	return uint8(n), err
}
