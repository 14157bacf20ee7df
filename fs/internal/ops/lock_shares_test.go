package ops_test

import (
	"context"
	"testing"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/test/harness"
)

func forParty(ctx context.Context, project lcfs.ProjectID) context.Context {
	return context.WithValue(ctx, shares.Key{}, &shares.Party{Project: project})
}

// queueingLocker answers no request that may wait, and lets its caller go.
type queueingLocker struct {
	countingLocker
	answers []func(error)
}

func (l *queueingLocker) Lock(_ context.Context, _ locks.Lock, wait bool, took func(error)) error {
	if !wait {
		took(nil)
		return nil
	}
	l.answers = append(l.answers, took)
	return lcfs.E("lock", lcfs.Interrupted, nil)
}

func (l *queueingLocker) Unlock(context.Context, locks.Lock) error { return nil }

// TestSharesOfWaits lets the requests of one project wait until it is refused. Its room comes back
// with an answer, and when a program closes its file without having got one.
func TestSharesOfWaits(t *testing.T) { harness.RunInVirtualTime(t, testSharesOfWaits) }

func testSharesOfWaits(t *testing.T) {
	w, masters := newWorld(t), &queueingLocker{}
	w.locker = masters
	m := w.mount(t, false)
	interrupted, cancel := context.WithCancel(bg)
	cancel()
	owner := uint64(0)
	ask := func(project lcfs.ProjectID, wait bool, want lcfs.Kind) {
		t.Helper()
		owner++
		ctx := bg
		if wait {
			ctx = interrupted
		}
		l := locks.Lock{Ino: root, Owner: locks.Owner{ID: owner}, Range: lcfs.Range{Len: 1}}
		if err := m.Lock(forParty(ctx, project), l, wait); lcfs.KindOf(err) != want {
			t.Fatalf("request %d: %v, want %v", owner, err, want)
		}
	}
	for range locks.MaxWaits / 2 {
		ask(1, true, lcfs.Interrupted)
	}
	ask(1, true, lcfs.NoLocks)
	ask(1, false, 0)
	masters.answers[0](nil)
	ask(1, true, lcfs.Interrupted)
	ask(1, true, lcfs.NoLocks)
	must(t, m.DropLocks(bg, root, 2))
	ask(1, true, lcfs.Interrupted)
	ask(1, true, lcfs.NoLocks)
	ask(2, true, lcfs.Interrupted)
}
