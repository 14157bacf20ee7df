package replicas

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// TestLimitsSkipStalls: each limit counts only the time in which the leader runs.
func TestLimitsSkipStalls(t *testing.T) {
	machine, err := state.Open(state.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	synctest.Test(t, func(t *testing.T) {
		m := &Manager{term: term.New(t.Context(), term.Config{State: machine})}
		defer m.term.Stop()
		m.term.Go(m.term.WatchStalls)
		synctest.Wait()
		cramped := newBacklog()
		cramped.Waits[Room] = 1
		m.backlog.Store(cramped)
		h, d := newHoldReleaser(m), &drain{m: m, sourceless: map[lcfs.ChunkID]time.Time{}}
		for _, c := range []struct {
			name   string
			limit  time.Duration
			isOver func() bool
		}{
			{"the lease of an offsite run", state.OffsiteLease, func() bool {
				return h.isOverdue(&state.Backup{Number: 1, Offsite: true}, 0)
			}},
			{"a drain's wait for room", roomFor, func() bool { return d.lacksRoom(1) }},
			{"a drain's wait for repair", sourceFor, func() bool {
				return d.hasWaitedForRepair(&state.Chunk{}, d.sourceless[0], &survey{})
			}},
		} {
			c.isOver() // starts the wait
			wait.FeignStall(time.Hour)
			if time.Sleep(c.limit - time.Second); c.isOver() {
				t.Errorf("a stall ends %s", c.name)
			}
			if time.Sleep(time.Second); !c.isOver() {
				t.Errorf("%s does not end", c.name)
			}
		}
	})
}
