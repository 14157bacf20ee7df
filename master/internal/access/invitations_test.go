package access

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestInvitationBesideOlderMaster asks for a time limit that the guest's key could not get.
func TestInvitationBesideOlderMaster(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	owner, _ := keys.NewIdentity()
	ring, _ := keys.Format(owner, keys.DefaultParams())
	sid := lcfs.NewSessionID()
	machine.Load(1, func(l *state.Loader) {
		l.Do(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
		l.Do(&state.RaiseClusterVersion{To: state.WithProjects})
		older := state.Server{ID: "master-2", Role: lcfs.RoleMaster, State: state.ServerAlive}
		l.Do(&state.CreateToken{Token: state.Token{Role: older.Role, Expiry: 2}})
		l.Do(&state.Enrol{Server: older})
		l.Do(&state.PutServer{Server: older})
		l.Do(&state.BeginSession{Session: state.Session{SID: sid, Client: "client-1"}})
		l.Do(&state.SessionCommand{SID: sid, Seq: 1,
			Body: &state.PutKeyring{Keyring: state.Keyring{Serial: 1, Data: ring.Bytes()}}})
	})
	i := &Issuer{Term: term.New(t.Context(), term.Config{State: machine, Log: log,
		Ask: func(context.Context, lcfs.ServerID) (*wire.UnderstandsReply, error) {
			return &wire.UnderstandsReply{Newest: uint32(state.WithProjects)}, nil
		}})}
	_, proof := owner.Sign(keys.Claim{Machine: "client-1"})
	_, err = i.OpenInvitation("client-1", &wire.InviterRequest{Proof: proof, TimeLimit: true})
	if !errors.Is(err, lcfs.Unsupported) || !strings.Contains(err.Error(), "master-2") {
		t.Errorf("got %v", err)
	}
}
