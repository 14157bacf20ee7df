package offsite

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/wait"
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
