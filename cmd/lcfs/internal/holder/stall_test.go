package holder

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
)

// TestStallIsNoSlowStart: the machine stands still while a worker on trial starts.
func TestStallIsNoSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			needs time.Duration
			slow  bool
		}{{startLimit - time.Second, false}, {startLimit, true}} {
			s := &worker{onTrial: true, serving: make(chan struct{}), gone: make(chan struct{})}
			go new(holder).superviseWorker(t.Context(), s)
			synctest.Wait()
			wait.FeignStall(time.Hour)
			time.Sleep(c.needs)
			close(s.gone)
			if synctest.Wait(); (s.failure != "") != c.slow {
				t.Errorf("a worker that starts for %v after a stall has the failure %q", c.needs, s.failure)
			}
		}
	})
}

// TestStallCostsNoPatience: the machine stands still while no worker can be started.
func TestStallCostsNoPatience(t *testing.T) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGABRT) // a process cannot make its first call in virtual time
	defer signal.Stop(signals)
	synctest.Test(t, func(t *testing.T) {
		starts, began := 0, time.Now()
		cfg := Config{Log: slog.New(slog.DiscardHandler), Command: func(int) []string {
			if starts++; starts == 1 {
				wait.FeignStall(time.Hour)
			}
			return []string{"\x00"} // no process starts with this name
		}}
		_, err := runWorkers(t.Context(), cfg, func(_ context.Context, h *holder) *worker {
			s := h.newWorker(t.Context())
			s.adopted = true // it has no process
			h.noteServing(s)
			close(s.gone)
			return s
		})
		if tried := time.Since(began) - time.Hour; tried < startPatience-time.Second ||
			!strings.Contains(err.Error(), "keeps failing") {
			t.Errorf("the holder gives up %v after a stall: %v", tried, err)
		}
	})
}
