package store

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
)

// TestStallIsNoHangingDisk: the process stands still during an operation, and then the disk hangs.
func TestStallIsNoHangingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := &Store{cfg: Config{Patience: 30 * time.Second, Log: slog.New(slog.DiscardHandler)}}, new(disk)
		defer s.beginDiskWait(d)()
		wait.FeignStall(time.Hour)
		if time.Sleep(s.cfg.Patience - time.Second); d.isHanging() {
			t.Error("the store blames its disk for a stall")
		}
		if time.Sleep(time.Second); !d.isHanging() {
			t.Error("the store misses a hanging disk")
		}
	})
}
