package mounts

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestUnreadAnswers has a mount ask for much more than it reads: the rest waits until it
// does, and nothing is lost.
func TestUnreadAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const answers, size, most = 200, 4 << 10, 128 << 10
		reads := make(chan bool)
		var sent atomic.Int64
		o := outbox{answers: byteBudget{most: most}, fail: func() {}, send: func(*wire.Down) error {
			if !<-reads {
				return lcfs.Unavailable
			}
			sent.Add(1)
			return nil
		}}
		var made atomic.Int64
		for range answers {
			go func() {
				o.put(&wire.Down{Error: string(make([]byte, size))})
				made.Add(1)
			}()
		}
		synctest.Wait()
		if n := made.Load(); n >= most/size || n < most/size/2 {
			t.Errorf("%d answers are kept", n)
		}
		for range answers - 50 {
			reads <- true
		}
		reads <- false // the connection breaks
		synctest.Wait()
		if sent.Load() != answers-50 || made.Load() != answers || o.answers.used != 0 {
			t.Errorf("%d sent of %d; %d bytes are still kept", sent.Load(), made.Load(), o.answers.used)
		}
	})
}
