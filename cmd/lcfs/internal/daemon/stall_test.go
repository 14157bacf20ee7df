package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
)

// TestLastFlushOutlastsStall: a mount must not give up its changes because the process stood still.
func TestLastFlushOutlastsStall(t *testing.T) {
	for _, limit := range []time.Duration{flushLimit, stopLimit} {
		synctest.Test(t, func(t *testing.T) {
			told, tell := context.WithCancel(t.Context())
			defer tell()
			if limit == stopLimit {
				tell()
			}
			ctx, cancel := (&Server{told: told}).limitLastFlush()
			defer cancel()
			synctest.Wait()
			wait.FeignStall(time.Hour)
			if time.Sleep(limit - time.Second); ctx.Err() != nil {
				t.Errorf("a stall ends the limit of %v", limit)
			}
			if time.Sleep(time.Second); ctx.Err() == nil {
				t.Errorf("the limit of %v does not end", limit)
			}
		})
	}
}

// TestStopOutlastsStall: the process must not exit during that flush either.
func TestStopOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{ended: make(chan struct{})}
		s.cfg.Explain = func(_ context.Context, f Failure) error { return f.Err }
		s.life.mounts = map[int]phase{1: flushing}
		go func() {
			synctest.Wait()
			wait.FeignStall(time.Hour)
			time.Sleep(stopLimit)
			close(s.ended)
		}()
		if err := s.endMounts(); err != nil {
			t.Error(err)
		}
		<-s.ended
	})
}
