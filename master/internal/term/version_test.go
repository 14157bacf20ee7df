package term

import (
	"context"
	"log/slog"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestClusterVersion checks that one older or silent master holds the cluster version back, and
// that the leader asks no master once the log has the version.
func TestClusterVersion(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	apply := func(cmd state.Command) {
		machine.Load(1, func(l *state.Loader) { err = l.Do(cmd).Err() })
		if err != nil {
			t.Fatal(err)
		}
	}
	apply(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
	for id, is := range map[lcfs.ServerID]state.ServerState{"self": state.ServerAlive, "a": state.ServerAlive,
		"b": state.ServerDead, "left": state.ServerLeft, "enrolled": state.ServerEnrolled} {
		s := state.Server{ID: id, Role: lcfs.RoleMaster, State: is, Addr: string(id)}
		apply(&state.CreateToken{Token: state.Token{Role: s.Role, Expiry: 2}})
		if apply(&state.Enrol{Server: s}); is != state.ServerEnrolled {
			apply(&state.PutServer{Server: s})
		}
	}
	var supports map[string]state.ClusterVersion // by name; the other masters do not answer
	term := New(t.Context(), Config{ID: "self", State: machine, Log: log,
		Ask: func(_ context.Context, id lcfs.ServerID) (*wire.UnderstandsReply, error) {
			if version, ok := supports[string(id)]; ok {
				return &wire.UnderstandsReply{Newest: uint32(version)}, nil
			}
			return nil, lcfs.Errorf("ask", lcfs.Unavailable, "no answer")
		}})
	const newest = state.NewestVersion
	for _, supports = range []map[string]state.ClusterVersion{{"a": newest}, {"a": state.Baseline, "b": newest}} {
		if !term.ClusterAtLeast(state.Baseline) || term.ClusterAtLeast(state.WithSnapshots) {
			t.Errorf("with %v the cluster does not stay at the first version", supports)
		}
	}
	supports = map[string]state.ClusterVersion{"a": newest + 1, "b": newest + 2}
	if got := term.commonVersion(state.Baseline); got != newest {
		t.Errorf("beside newer masters the common version is %d, want %d", got, newest)
	}
	apply(&state.RaiseClusterVersion{To: newest})
	term.Ask = nil
	if term.RaiseVersion(); !term.ClusterAtLeast(newest) {
		t.Error("the recorded version does not count")
	}
}
