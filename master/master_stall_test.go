package master

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
)

func TestStopOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		result := make(chan error, 1)
		go func() { result <- awaitStop(ctx, nil) }()
		synctest.Wait()
		wait.FeignStall(time.Hour)
		if time.Sleep(time.Minute - time.Second); len(result) > 0 {
			t.Fatalf("after a stall: %v", <-result)
		}
		if time.Sleep(time.Second); len(result) == 0 || <-result == nil {
			t.Error("a master that hangs does not end with an error")
		}
	})
}
