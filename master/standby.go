package master

import (
	"context"
	"time"

	"lcfs/pkg/wait"
)

const (
	heirEvery        = 500 * time.Millisecond
	longestHeirPause = time.Minute
)

// handLeadBack gives the lead of a standby to another master, whenever one can take it, until ctx
// ends. A failed transfer holds up all commits for a moment, so each one doubles the pause.
func (m *Master) handLeadBack(ctx context.Context) {
	pause := heirEvery
	var due time.Time
	for wait.Sleep(ctx, heirEvery) == nil {
		leader, leads, _ := m.self.Node.Leader()
		if leader != "" && !leads {
			pause, due = heirEvery, time.Time{}
		}
		if !leads || time.Now().Before(due) {
			continue
		}
		heir := m.self.ChooseHeir(ctx)
		if heir == "" {
			continue
		}
		if err := m.self.Node.HandLeadTo(heir); err != nil {
			m.log.Warn("this standby has not handed the lead back", "server", heir, "err", err)
		}
		due, pause = time.Now().Add(pause), min(2*pause, longestHeirPause)
	}
}
