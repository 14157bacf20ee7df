package offsite

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

func TestStallIsNoHangingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(2 * time.Hour) // for a call that stays behind
		if err := WatchDirectory(t.Context(), "/nfs", func(context.Context) error {
			time.Sleep(time.Second)
			wait.FeignStall(time.Hour)
			time.Sleep(time.Second)
			return nil
		}); err != nil {
			t.Error(err)
		}
	})
}

func TestCallOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall := time.Hour
		if err := askLeader(t.Context(), func(ctx context.Context) error {
			wait.FeignStall(stall)
			stall = 0
			synctest.Wait()
			return wire.ToStatus(ctx.Err())
		}); err != nil {
			t.Error(err)
		}
	})
}
