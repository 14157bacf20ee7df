package snapshots

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/wait"
)

// stallingMounts has one mount, which confirms a flush a second after a stall of the leader.
type stallingMounts struct{ Mounts }

func (stallingMounts) Flush(ctx context.Context, _ state.Scope) []string {
	if wait.FeignStall(time.Minute); wait.Sleep(ctx, time.Second) != nil {
		return []string{"mount"}
	}
	return nil
}

func TestFlushOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Manager{Config: Config{Mounts: stallingMounts{}}}
		if without := m.Flush(t.Context(), state.AllVolumes); without != nil {
			t.Errorf("the snapshot lacks the changes of %v", without)
		}
	})
}
