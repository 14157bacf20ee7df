package snapshots

import (
	"log/slog"
	"testing"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

// lowRoom is a Room with nearly full disks.
type lowRoom struct{ refilling bool }

func (lowRoom) LowOnSpace() bool      { return true }
func (lowRoom) IsCrowded() bool       { return true }
func (lowRoom) RoomAboveSpare() int64 { return 0 }
func (lowRoom) Erasing() bool         { return false }
func (lowRoom) IsRecovering() bool    { return false }
func (lowRoom) Unrepaired() int64     { return 0 }
func (lowRoom) Pinned() int64         { return 0 }
func (lowRoom) RecentGarbage() int64  { return 0 }
func (r lowRoom) Refilling() bool     { return r.refilling }

// TestRefillSparesSnapshots: during a refill, only a refused program makes space count as short.
func TestRefillSparesSnapshots(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	for _, c := range []struct{ refilling, refused, short bool }{
		{short: true},
		{refilling: true},
		{refilling: true, refused: true, short: true},
	} {
		never := func() bool { return false }
		m := New(Config{Term: term.New(t.Context(), term.Config{State: machine, Log: log}), Room: lowRoom{c.refilling},
			IsMasterCrowded: never, IsMasterShort: never})
		m.refused.Store(c.refused)
		if err := m.makeRoom(time.Now()); err != nil || m.short.IsZero() == c.short {
			t.Errorf("%+v: short since %v, %v", c, m.short, err)
		}
	}
}
