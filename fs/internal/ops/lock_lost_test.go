package ops_test

import (
	"errors"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
)

const sqliteLockByte = 1 << 30

// loseLock returns a mount whose program has lost a lock on the file "db".
func (w *world) loseLock(t *testing.T, r lcfs.Range, write bool) (*mount, locks.Lock) {
	locker := &granting{}
	w.locker = locker
	m := w.mount(t, false)
	locker.Conn = m.conn
	l := locks.Lock{Ino: m.create(t, root, "db", meta.TypeFile|0o644), Owner: locks.Owner{ID: 1}, Range: r, Write: write}
	must(t, m.Lock(bg, l, false))
	time.Sleep(time.Minute)
	m.LoseLocks()
	time.Sleep(time.Minute)
	return m, l
}

// TestRegainedLocks wants a write to take a lost lock again only if it is SQLite's, and exclusive.
func TestRegainedLocks(t *testing.T) {
	for name, c := range map[string]struct {
		lcfs.Range
		write bool
		want  int
	}{
		"exclusive":      {lcfs.Range{Off: sqliteLockByte, Len: 512}, true, 1},
		"shared":         {lcfs.Range{Off: sqliteLockByte + 2, Len: 510}, false, 0},
		"begins earlier": {lcfs.Range{Off: sqliteLockByte - 1, Len: 513}, true, 0},
		"ends later":     {lcfs.Range{Off: sqliteLockByte, Len: 513}, true, 0},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			m, l := newWorld(t).loseLock(t, c.Range, c.write)
			l.Range = lcfs.Range{Len: 4096}
			must(t, ops.CheckLostLock(bg, m.Volume, l, false))
			if held := m.Locks(); len(held) != c.want {
				t.Errorf("the mount holds %v, want %d locks", held, c.want)
			}
		}))
	}
}

// TestLostLockWithoutTrust wants a lost lock to stop only its own program in its own bytes, also
// while the mount asks the masters before each write.
func TestLostLockWithoutTrust(t *testing.T) { inVirtualTime(testLostLockWithoutTrust)(t) }

func testLostLockWithoutTrust(t *testing.T) {
	w := newWorld(t)
	m, l := w.loseLock(t, lcfs.Range{Len: 10}, true)
	m.conn.SetTrust(0)
	_, err := w.mount(t, false).SetAttr(bg, l.Ino, ops.Change{Size: new(int64(4096))})
	must(t, err)
	otherBytes, otherOwner := l, l
	otherBytes.Off, otherOwner.ID = 10, 2
	for write, want := range map[locks.Lock]error{l: lcfs.IO, otherBytes: nil, otherOwner: nil} {
		if err := ops.CheckLostLock(bg, m.Volume, write, true); !errors.Is(err, want) {
			t.Errorf("a write of %+v: %v, want %v", write, err, want)
		}
	}
}

// TestLostDatabases wants a changed database to stop only its own program, until it is removed.
func TestLostDatabases(t *testing.T) { inVirtualTime(testLostDatabases)(t) }

func testLostDatabases(t *testing.T) {
	w := newWorld(t)
	m, l := w.loseLock(t, lcfs.Range{Off: sqliteLockByte, Len: 512}, true)
	check := func(when string, who shares.Party, isProgram bool, want error) {
		t.Helper()
		err := ops.CheckLostDatabases(bg, m.Volume, who, func(uint32) bool { return isProgram })
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", when, err, want)
		}
	}
	check("before the change", shares.Party{}, true, nil)
	other := w.mount(t, false)
	_, err := other.SetAttr(bg, l.Ino, ops.Change{Size: new(int64(4096))})
	must(t, err)
	check("after the change", shares.Party{}, true, lcfs.IO)
	check("another program", shares.Party{}, false, nil)
	check("another user", shares.Party{User: 1}, true, nil)
	must(t, other.Unlink(bg, root, "db"))
	check("after the removal", shares.Party{}, true, nil)
}
