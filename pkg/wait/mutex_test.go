package wait

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestMutexLetsTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Hour)
			})
		}
		if synctest.Wait(); m.TryLock() {
			t.Fatal("TryLock takes a lock that is held")
		}
		if holders.Wait(); time.Since(began) != 3*time.Hour || !m.TryLock() {
			t.Errorf("three holders have taken %v, or the lock stays held", time.Since(began))
		}
	})
}
