package ops_test

import (
	"context"
	"testing"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// TestPartiesOfLostLocks checks whom the mount stops if it cannot see programs.
func TestPartiesOfLostLocks(t *testing.T) { inVirtualTime(testPartiesOfLostLocks)(t) }

func testPartiesOfLostLocks(t *testing.T) {
	w, locker := newWorld(t), &granting{}
	w.locker = locker
	m := w.mount(t, false)
	locker.Conn = m.conn
	for i, who := range []shares.Party{{Project: 1, User: 1}, {Project: 2}} {
		l := locks.Lock{Ino: root, Owner: locks.Owner{ID: uint64(i)}, Range: lcfs.Range{Len: 1}}
		must(t, m.Lock(context.WithValue(bg, shares.Key{}, &who), l, false))
	}
	m.LoseLocks()
	for who, want := range map[shares.Party]bool{
		{Project: 1, User: 1}: true, {Project: 1}: true, {Project: 2, User: 2}: true,
		{Project: 1, User: 2}: false, {Project: 3, User: 1}: false, {}: false,
	} {
		if m.Volume.MayHaveLostLock(who) != want {
			t.Errorf("%+v may have lost a lock: %v", who, !want)
		}
	}
}
