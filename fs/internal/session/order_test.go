package session

import (
	"testing"
	"testing/synctest"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestFollowedResultStays checks that the masters must keep the result of a command, although it
// has arrived, while a command that follows it is open.
func TestFollowedResultStays(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		submit := func(after uint64) *wire.Up {
			s.Submit(func(lcfs.SessionID, uint64) *wire.Command { return &wire.Command{After: after} },
				func(*wire.Result, error) {})
			return p.nextRequest()
		}
		answer := func(up *wire.Up) {
			p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Result{Result: &wire.Result{}}})
			synctest.Wait()
		}
		first, second := submit(0), submit(1)
		answer(first)
		if acked := submit(0).GetCommand().Acked; acked != 0 {
			t.Errorf("the mount acknowledges result %d while the next command needs it", acked)
		}
		answer(second)
		if acked := submit(0).GetCommand().Acked; acked != 2 {
			t.Errorf("the mount acknowledges the results up to %d, want 2", acked)
		}
		go p.serve()
		s.abandon()
	})
}
