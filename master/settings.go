package master

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// options are the settings that have come since the first version, with their values. The first is
// what counts where nothing is set.
var options = map[string][]string{replicas.OptionBalance: replicas.Paces}

// Set changes settings of the cluster. It answers with all of them, also if none is to be changed.
func (a admin) Set(ctx context.Context, r *wire.SetRequest) (*wire.SetReply, error) {
	if err := a.allowed(ctx, false); err != nil {
		return nil, wire.ToStatus(err)
	}
	return ask(a, ctx, r, func(l *leader) (*wire.SetReply, error) {
		if err := l.set(r.Values); err != nil {
			return nil, err
		}
		return &wire.SetReply{Values: settings(l)}, nil
	}, func(c wire.AdminClient, r *wire.SetRequest) (*wire.SetReply, error) { return c.Set(ctx, r) })
}

// settings returns all.
func settings(l *leader) map[string]string {
	s := l.term.Cluster().Settings
	values := map[string]string{"replicas": fmt.Sprint(s.Replicas), "min-replicas": fmt.Sprint(s.MinReplicas),
		"erase-after": time.Duration(s.EraseAfter).String()}
	l.term.View(func(v *state.View) {
		for name, allowed := range options {
			if values[name] = state.Option(v, name); values[name] == "" {
				values[name] = allowed[0]
			}
		}
	})
	return values
}

// set changes some, all or none. Kinds: Invalid; VersionMismatch if a master does not know a
// setting.
func (l *leader) set(values map[string]string) error {
	const op = "change settings"
	l.term.ReadCluster()
	old := l.term.Cluster().Settings
	s := old
	var changes []state.Command
	for key, value := range values {
		var err error
		switch allowed := options[key]; {
		case key == "replicas":
			s.Replicas, err = count(value)
		case key == "min-replicas":
			s.MinReplicas, err = count(value)
		case key == "erase-after":
			var d time.Duration
			d, err = time.ParseDuration(value)
			s.EraseAfter = int64(d)
		case allowed == nil:
			return lcfs.Errorf(op, lcfs.Invalid, "%q is not a setting: there are %s", key,
				strings.Join(slices.Sorted(maps.Keys(settings(l))), ", "))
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
	if s != old { // first, as it may be refused
		changes = slices.Insert(changes, 0, state.Command(&state.PutSettings{Settings: s}))
	}
	return change(l, op, changes)
}

func change(l *leader, op string, changes []state.Command) error {
	for _, c := range changes {
		if !l.supportsCommand(c) {
			return lcfs.Errorf(op, lcfs.VersionMismatch, "a master is of an older release, or does not answer")
		}
	}
	for _, c := range changes {
		if _, err := l.term.Propose(c); err != nil {
			return err
		}
	}
	l.term.ReadCluster()
	l.term.Wake()
	return nil
}

func count(text string) (uint8, error) {
	n, err := strconv.ParseUint(text, 10, 8)
	return uint8(n), err
}
