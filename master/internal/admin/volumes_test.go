package admin

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestSuspendBesideOlderMaster: a master of 0.4 could lead, and would ignore the suspension.
func TestSuspendBesideOlderMaster(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	machine.Load(1, func(l *state.Loader) {
		l.Do(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
		l.Do(&state.RaiseClusterVersion{To: state.WithEdits})
		older := state.Server{ID: "master-2", Role: lcfs.RoleMaster, State: state.ServerAlive}
		l.Do(&state.CreateToken{Token: state.Token{Role: older.Role, Expiry: 2}})
		l.Do(&state.Enrol{Server: older})
		l.Do(&state.PutServer{Server: older})
	})
	l := &Leader{Term: term.New(t.Context(), term.Config{State: machine, Log: log,
		Ask: func(context.Context, lcfs.ServerID) (*wire.UnderstandsReply, error) {
			return &wire.UnderstandsReply{Newest: uint32(state.WithEdits)}, nil
		}})}
	if _, err := l.suspendVolume(1, false); lcfs.KindOf(err) != lcfs.VersionMismatch ||
		!strings.Contains(err.Error(), "master-2") {
		t.Errorf("got %v", err)
	}
}
