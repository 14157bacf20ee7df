package ops_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// tableLocker is one session at a leader's table. No request waits.
type tableLocker struct {
	noLeases
	mu         *sync.Mutex
	table      *locks.Table
	sid        lcfs.SessionID
	beforeNext func() // runs before the next request for a lock arrives
	refused    int
}

func (s *tableLocker) Lock(_ context.Context, l locks.Lock, _ bool, took func(error)) (err error) {
	if before := s.beforeNext; before != nil {
		s.beforeNext = nil
		before()
	}
	l.SID = s.sid
	s.mu.Lock()
	if kind := s.table.Ask(locks.Request{Lock: l})[0].Kind; kind != 0 {
		err = kind
		s.refused++
	}
	s.mu.Unlock()
	took(err)
	return err
}

func (s *tableLocker) Unlock(_ context.Context, l locks.Lock) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.SID = s.sid
	s.table.Unlock(l)
	return nil
}

func (s *tableLocker) TestLock(_ context.Context, l locks.Lock) (*locks.Lock, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.SID = s.sid
	if other, found := s.table.Test(l); found {
		return &other, nil
	}
	return nil, nil
}

// indexUser is a program that locks byte 128 of a file.
type indexUser struct {
	*mount
	session *tableLocker
	lock    locks.Lock
}

// newIndexUsers returns two programs of one mount, and one of another. No mount has seen the name.
func newIndexUsers(t *testing.T, name string) (first, second, stranger indexUser) {
	w, mu, table := newWorld(t), new(sync.Mutex), locks.New()
	ino := w.mount(t, false).create(t, root, name, meta.TypeFile|0o644)
	for _, u := range []*indexUser{&first, &stranger} {
		u.session = &tableLocker{mu: mu, table: table, sid: lcfs.NewSessionID()}
		w.locker = u.session
		u.mount, u.lock = w.mount(t, false), locks.Lock{Ino: ino, Range: lcfs.Range{Off: 128, Len: 1}}
	}
	second = first
	second.lock.ID++
	return first, second, stranger
}

func (u indexUser) share() error {
	_, err := u.Volume.LockAndStat(bg, u.lock, false)
	return err
}

func (u indexUser) leave(t *testing.T) { must(t, u.DropLocks(bg, u.lock.Ino, u.lock.ID)) }

func (u indexUser) wantTest(t *testing.T, want string) {
	t.Helper()
	u.lock.Write = true
	other, err := u.Volume.TestLockForKernel(bg, u.lock)
	got := "free"
	if other != nil {
		got = map[bool]string{false: "shared", true: "exclusive"}[other.Write]
	}
	if got != want || err != nil {
		t.Errorf("the test finds the byte %s, want %s; %v", got, want, err)
	}
}

var walIndexCases = map[string]func(t *testing.T, first, second, stranger indexUser){
	"one mount at a time": func(t *testing.T, first, second, stranger indexUser) {
		second.wantTest(t, "shared")
		must(t, second.share())
		first.leave(t)
		if stranger.wantTest(t, "exclusive"); stranger.session.refused == 0 {
			t.Error("the leader does not learn that the lock is wanted")
		}
		wantKind(t, "lock", stranger.share(), lcfs.Locked)
		second.leave(t)
		stranger.wantTest(t, "free")
		must(t, stranger.share())
	},
	"the last user leaves after the test": func(t *testing.T, first, second, _ indexUser) {
		second.wantTest(t, "shared")
		first.leave(t)
		wantKind(t, "lock", second.share(), lcfs.Locked)
		second.wantTest(t, "free")
	},
	"another mount overtakes the request": func(t *testing.T, first, second, stranger indexUser) {
		second.session.beforeNext = func() { first.leave(t); must(t, stranger.share()) }
		wantKind(t, "lock", second.share(), lcfs.Locked)
		stranger.wantTest(t, "free")
	},
	"the other mount leaves during the test": func(t *testing.T, first, second, stranger indexUser) {
		stranger.session.beforeNext = func() { first.leave(t) }
		stranger.wantTest(t, "free")
		must(t, second.share())
	},
	"a lock on the whole file is no user": func(t *testing.T, _, _, stranger indexUser) {
		reader := stranger
		reader.lock.ID, reader.lock.Range = 7, lcfs.Range{Len: locks.End}
		must(t, reader.share())
		stranger.wantTest(t, "exclusive")
		wantKind(t, "lock", stranger.share(), lcfs.Locked)
	},
	"a user's lock merges with the one before": func(t *testing.T, first, second, _ indexUser) {
		first.lock.Off--
		must(t, first.share())
		must(t, second.share())
	},
	"a lost lock is no user": func(t *testing.T, first, second, stranger indexUser) {
		first.LoseLocks()
		first.session.table.End(first.session.sid)
		must(t, stranger.share())
		second.wantTest(t, "exclusive")
	},
	"a request waits": func(t *testing.T, first, _, stranger indexUser) {
		start := time.Now()
		time.AfterFunc(time.Minute, func() { first.leave(t) })
		_, err := stranger.Volume.LockAndStat(bg, stranger.lock, true)
		if waited := time.Since(start); err != nil || waited < time.Minute {
			t.Errorf("the request returns %v after %v", err, waited)
		}
	},
}

// TestWALIndex begins each case with a first program that has the shared lock.
func TestWALIndex(t *testing.T) {
	for name, run := range walIndexCases {
		t.Run(name, func(t *testing.T) {
			harness.RunInVirtualTime(t, func(t *testing.T) {
				first, second, stranger := newIndexUsers(t, "db-shm")
				must(t, first.share())
				run(t, first, second, stranger)
			})
		})
	}
}

// TestByte128OfOtherFile: mounts share that byte in a file with another name.
func TestByte128OfOtherFile(t *testing.T) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		first, _, stranger := newIndexUsers(t, "db")
		must(t, first.share())
		stranger.wantTest(t, "shared")
		must(t, stranger.share())
	})
}
