package fusefs

import (
	"testing"
	"testing/synctest"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// TestSpentBudget checks when a reader goes on: never while the servers are the cause, and after a
// while if the waiting requests may depend on an unread one.
func TestSpentBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWaitBudget(100)
		last := &call{cost: 1}
		b.charge(&call{cost: 99})
		b.charge(last)
		wantRelease := func(why string, before, release func()) {
			t.Helper()
			read := make(chan bool, 1)
			go func() {
				b.awaitRoom()
				read <- true
			}()
			before()
			if synctest.Wait(); len(read) > 0 {
				t.Errorf("a reader goes on before %s", why)
			}
			release()
			<-read
		}
		ticks := func(n int, waitsForServers bool) func() {
			return func() {
				for range n {
					b.tick(waitsForServers)
					synctest.Wait()
				}
			}
		}
		wantRelease("a request has ended", ticks(100*stuckAfter, true), func() { b.refund(last) })
		b.charge(last)
		wantRelease("the requests are stuck", ticks(stuckAfter-1, false), ticks(1, false))
		b.tick(false)
		wantRelease("the limit is lifted", ticks(1, false), b.liftLimit)
	})
}

// TestLockWaitsTakeNoBudget: only a later request can end such a wait.
func TestLockWaitsTakeNoBudget(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	k.conn.budget.limit.Store(1)
	for range 10 {
		k.send(opEager, 0)
		<-k.wait
	}
	if used := k.conn.budget.used.Load(); used != 0 {
		t.Fatalf("%d bytes are used", used)
	}
	k.expectAnswer(k.send(opQuick, 0), fuse.OK)
}

// TestEndWithSpentBudget ends the connection while no goroutine reads from it.
func TestEndWithSpentBudget(t *testing.T) {
	k := newKernel(t)
	k.conn.budget.limit.Store(1)
	k.send(opWaits, 0)
	<-k.wait
	k.close()
}
