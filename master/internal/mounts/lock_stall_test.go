package mounts

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wait"
)

// TestLockRecallSkipsStall: the leader stands still while a mount returns its lease on locks.
func TestLockRecallSkipsStall(t *testing.T) {
	machine, err := state.Open(state.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	synctest.Test(t, func(t *testing.T) {
		all := &Mounts{term: term.New(t.Context(), term.Config{State: machine}), locks: locks.New(),
			recalls: map[locks.File]lockRecall{}, table: sessions.New(time.Now(), 1, nil)}
		defer all.term.Stop()
		all.term.Go(all.term.WatchStalls)
		synctest.Wait()
		holder, dropped := lcfs.NewSessionID(), false
		lock := locks.Lock{Ino: 7, Owner: locks.Owner{SID: lcfs.NewSessionID()}, Range: lcfs.Range{Len: 1}}
		all.locks.Open()
		all.locks.Lease(holder, lock.File())
		all.locks.Ask(locks.Request{Lock: lock, Wait: true})
		all.recallLocks(lock.File())
		all.byID = map[lcfs.SessionID]*mountStream{holder: {cancel: func() { dropped = true }}}

		wait.FeignStall(time.Hour)
		time.Sleep(returnLocksWithin - time.Second)
		if all.dropLateLockHolders(); dropped {
			t.Error("the leader blames the mount for its own stall")
		}
		time.Sleep(time.Second)
		if all.dropLateLockHolders(); !dropped {
			t.Error("a late mount keeps its stream")
		}
	})
}
