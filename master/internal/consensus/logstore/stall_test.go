package logstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/wait"
)

// TestStallIsNoHangingDisk: the process stands still during a write, and then the disk hangs.
func TestStallIsNoHangingDisk(t *testing.T) {
	for _, point := range []string{"consensus.log.write", "consensus.log.sync"} {
		synctest.Test(t, func(t *testing.T) {
			l, err := testLog(t, new(disk.Mem))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			synctest.Wait()
			var fatal atomic.Bool
			l.cfg.Fault, l.cfg.Fatal = new(fault.Set), func(error) { fatal.Store(true) }
			reached, release := l.cfg.Fault.Block(point, 1)
			stored := make(chan error, 1)
			go func() { stored <- l.StoreLog(newEntry(1, 1, 10)) }()
			<-reached

			wait.FeignStall(time.Hour)
			time.Sleep(l.cfg.SyncTimeout - time.Second)
			if age := l.CurrentWriteAge(); fatal.Load() || age >= l.cfg.SyncTimeout {
				t.Errorf("%s: the log blames its disk for a stall: fatal %v, age %v", point, fatal.Load(), age)
			}
			time.Sleep(time.Second)
			if age := l.CurrentWriteAge(); !fatal.Load() || age < l.cfg.SyncTimeout {
				t.Errorf("%s: the log misses a hanging disk: fatal %v, age %v", point, fatal.Load(), age)
			}
			release()
			if err := <-stored; err != nil || l.CurrentWriteAge() != 0 {
				t.Errorf("%s: the write ends with %v, and keeps the age %v", point, err, l.CurrentWriteAge())
			}
		})
	}
}
