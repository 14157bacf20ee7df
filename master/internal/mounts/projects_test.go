package mounts

import (
	"log/slog"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestProjectsBesideOlderMaster checks that no command of projects reaches the log before the
// cluster has their version: an older master would stop at it. The term has no log here.
func TestProjectsBesideOlderMaster(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	machine.Load(1, func(l *state.Loader) {
		l.Do(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
		l.Do(&state.RaiseClusterVersion{To: state.WithShards})
	})
	creator, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	ring, err := keys.Format(creator, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	volumes, err := New(Config{Term: term.New(t.Context(), term.Config{State: machine, Log: log})})
	if err != nil {
		t.Fatal(err)
	}
	all := volumes.Of(lcfs.FirstVolume)
	all.ring.Store(ring)
	key := ring.Slots()[0].Member()
	q := &commandPipeline{term: all.term, t: &mountStream{all: all, term: all.term, memberKey: &key}}
	for _, c := range []*wire.Command{{Body: &wire.Command_CreateProject{CreateProject: &wire.CreateProject{}}},
		{Body: &wire.Command_SetProject{SetProject: &wire.SetProject{}}},
		{Body: &wire.Command_DeleteProject{DeleteProject: &wire.DeleteProject{}}}} {
		c.Seq = 1
		if _, err := q.buildLogEntry(&proposal{command: c}); lcfs.KindOf(err) != lcfs.Unsupported {
			t.Errorf("%T: %v", c.Body, err)
		}
	}
	if all.table.Projects {
		t.Error("a refused project costs older mounts their write leases")
	}
	p := &proposal{command: &wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: &wire.ReserveRoom{Project: 7}}}}
	q.submit(p)
	r, _ := p.wait()
	if d := q.buildResultMessage(p, r.(*state.Result)); d.Kind != 0 || !d.GetResult().GetReservation().GetUnlimited() {
		t.Errorf("a reservation: %v", d)
	}
}

// TestRoomOnFullDisk checks that a nearly full log takes a ReserveRoom only if it asks for nothing.
func TestRoomOnFullDisk(t *testing.T) {
	keep := &wire.Amount{Bytes: 5, Files: 5}
	for want, frees := range map[*wire.Amount]bool{keep: true, {Bytes: 6, Files: 5}: false,
		{Bytes: 5, Files: 6}: false} {
		r := &wire.ReserveRoom{Keep: keep, Need: keep, Want: want}
		p := &proposal{command: &wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: r}}}
		if p.mayUseReserve() != frees {
			t.Errorf("%v: frees is %v", r, !frees)
		}
	}
}
