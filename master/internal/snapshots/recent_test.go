package snapshots

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestListUnneeded has a snapshot of each minute, up to now. Its number is its minute.
func TestListUnneeded(t *testing.T) {
	minute := func(n uint64) time.Time { return time.Unix(60*int64(n), 0) }
	for name, c := range map[string]struct {
		taken, keep int
		reads       map[uint64]uint64 // the minute of a snapshot's last read
		want        []uint64
	}{
		"all are listed":           {taken: 60, keep: 60},
		"ten have expired":         {taken: 70, keep: 60},
		"two are past their grace": {taken: 72, keep: 60, want: []uint64{1, 2}},
		"a mount reads one":        {72, 60, map[uint64]uint64{1: 63, 2: 62}, []uint64{2}},
		"the clock was set back":   {71, 60, map[uint64]uint64{1: 5000}, []uint64{1}},
		"none is wanted":           {2, 0, map[uint64]uint64{1: 2}, []uint64{1, 2}},
		"readers use up the places": {maxWithExpired + 1, maxWithExpired - 2,
			map[uint64]uint64{1: 141, 2: 139, 3: 140}, []uint64{2}},
	} {
		var recent []state.Snapshot
		for n := range uint64(c.taken) {
			recent = append(recent, state.Snapshot{Number: n + 1, Taken: minute(n + 1).UnixNano()})
		}
		var got []uint64
		for _, s := range listUnneeded(recent, c.keep, minute(uint64(c.taken)), graceMinutes*time.Minute,
			func(snapshot uint64) time.Time { return minute(c.reads[snapshot]) }) {
			got = append(got, s.Number)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v go, want %v", name, got, c.want)
		}
	}
}

// TestOlderMasterMeetsNoNewCommand has a master of 0.5, which would stop at one.
func TestOlderMasterMeetsNoNewCommand(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	apply := func(commands ...state.Command) {
		for _, c := range commands {
			if machine.Load(1, func(l *state.Loader) { err = l.Do(c).Err() }); err != nil {
				t.Fatal(err)
			}
		}
	}
	older := state.Server{ID: "older", Role: lcfs.RoleMaster, State: state.ServerAlive}
	apply(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}},
		&state.CreateToken{Token: state.Token{Role: older.Role, Expiry: 2}}, &state.Enrol{Server: older},
		&state.PutServer{Server: older}, state.RaiseTo(state.WithTouches))
	m := New(Config{Term: term.New(t.Context(), term.Config{ID: "self", State: machine, Log: log,
		Ask: func(context.Context, lcfs.ServerID) (*wire.UnderstandsReply, error) {
			return &wire.UnderstandsReply{Newest: uint32(state.WithTouches)}, nil
		}})})
	isDue := func(minute int64) bool {
		w := m.readRecentWish()
		w.base, w.isChanged = time.Unix(1, 0), true
		return m.isRecentDue(w, time.Unix(60*minute, 0))
	}
	if isDue(1) {
		t.Error("a recent snapshot is due")
	}
	if _, err := m.TakeCleanUp(state.AllVolumes); lcfs.KindOf(err) != lcfs.Unsupported {
		t.Errorf("a clean-up gets %v", err)
	}
	if apply(state.RaiseTo(state.WithRecent)); !isDue(2) {
		t.Error("no recent snapshot is due after the upgrade")
	}
}
