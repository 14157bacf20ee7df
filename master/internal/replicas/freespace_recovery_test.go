package replicas

import (
	"testing"
	"time"
)

func TestOutageAwaitsReplacement(t *testing.T) {
	var r recovery
	now := time.Now()
	for _, step := range []struct {
		what                 string
		after                time.Duration
		members              int
		isImpaired, isOutage bool
	}{
		{"five servers run", 0, 5, false, false},
		{"one is drained", time.Minute, 4, false, false},
		{"two die", time.Minute, 4, true, true},
		{"one is removed", time.Minute, 3, true, true},
		{"the other is removed", time.Minute, 2, false, true},
		{"one is replaced", time.Minute, 3, false, true},
		{"both are replaced", time.Minute, 4, false, false},
		{"one is drained afterwards", time.Minute, 3, false, false},
		{"one dies", time.Minute, 3, true, true},
		{"its replacement comes first", time.Minute, 4, true, true},
		{"the dead one goes", time.Minute, 3, false, false},
		{"another one dies", time.Minute, 3, true, true},
		{"it is removed", 59 * time.Minute, 2, false, true},
		{"no replacement comes", time.Minute, 2, false, false},
	} {
		now = now.Add(step.after)
		if got := r.noteServers(now, step.members, step.isImpaired); got != step.isOutage {
			t.Errorf("%s: outage is %v", step.what, got)
		}
	}
}

// TestRecoveryNeedsTwoMembers asks while no server takes orders.
func TestRecoveryNeedsTwoMembers(t *testing.T) {
	for members, want := range map[int]bool{1: false, 2: true} {
		var m Manager
		m.recovery.noteServers(time.Now(), members, true)
		if got := m.IsRecovering(); got != want {
			t.Errorf("%d members: recovering is %v", members, got)
		}
	}
}
