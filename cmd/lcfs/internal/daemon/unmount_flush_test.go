package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// stuckVolume sends no byte, and learns after 10 s that the cluster is full.
type stuckVolume struct{ health error }

func (stuckVolume) FlushUnlessFull(ctx context.Context) []string {
	if wait.Sleep(ctx, 10*time.Second) != nil {
		return nil
	}
	return []string{"file"}
}

func (stuckVolume) CutOff() error        { return lcfs.Unavailable }
func (v stuckVolume) CheckHealth() error { return v.health }

// TestUnmountAwaitsFullCluster: only silent servers cut the flush before an unmount short.
func TestUnmountAwaitsFullCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if waiting, _ := flushFirst(t.Context(), stuckVolume{}); len(waiting) != 1 {
			t.Errorf("on a full cluster, the changes of %q wait", waiting)
		}
		began := time.Now()
		if flushFirst(t.Context(), stuckVolume{lcfs.Unavailable}); time.Since(began) != 5*time.Second {
			t.Errorf("with silent servers, the flush takes %v", time.Since(began))
		}
	})
}
