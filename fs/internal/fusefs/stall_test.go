package fusefs

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/wait"
)

// TestWaitForReadersSkipsStall: a reader that has stood still with the mount is still copying.
func TestWaitForReadersSkipsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var resumed time.Time
		awaitCopies([]func() bool{func() bool {
			if resumed.IsZero() {
				wait.FeignStall(time.Minute)
				resumed = time.Now()
			}
			return true
		}})
		if waited := time.Since(resumed); waited < maxReaderWait/2 || waited > maxReaderWait {
			t.Errorf("after a stall, the mount waits for %v", waited)
		}
	})
}
