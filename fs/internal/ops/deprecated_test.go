package ops_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

//lint:file-ignore SA1019 these are the tests of the deprecated methods

// TestAbsenceTrust holds that only the lease on the whole volume lets the kernel cache the absence
// of any name, and that the mount returns this lease only after that cache has expired.
func TestAbsenceTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t).mount(t, false)
		m.conn.SetTrust(time.Hour)
		m.names.Grant([]lcfs.Ino{root}, true)
		if d := m.AbsenceTrust(); d != 0 {
			t.Errorf("%s with a lease on one directory", d)
		}
		whole := []lcfs.Ino{lcfs.WholeVolume}
		m.names.Grant(whole, true)
		time.Sleep(time.Minute)
		d := m.AbsenceTrust()
		if r := m.names.Recall(whole, func(_, _ []lcfs.Ino) {}); d <= 0 || r.Kernel < d {
			t.Errorf("the kernel may cache for %s, and the lease goes back after %s", d, r.Kernel)
		}
	})
}

func TestOwnLock(t *testing.T) { harness.RunInVirtualTime(t, testOwnLock) }

func testOwnLock(t *testing.T) {
	w := newWorld(t)
	w.locker = &countingLocker{table: locks.New()}
	m := w.mount(t, false)
	held := locks.Lock{Ino: root, Write: true, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: 10}}
	must(t, m.Lock(bg, held, false))
	got, found := m.OwnLock(locks.Lock{Ino: root, Owner: locks.Owner{ID: 2}, Range: lcfs.Range{Off: 9, Len: 5}})
	if !found || got != held {
		t.Errorf("got %+v, %t, want %+v", got, found, held)
	}
}

// TestReleasedNamesOfDB uses the methods of metadata.DB and Tx under their released names.
func TestReleasedNamesOfDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m, other := w.mount(t, false), w.mount(t, false)
		m.conn.SetTrust(time.Hour)
		file, err := m.Create(bg, root, "f", meta.TypeFile|0o600, 0, ops.Caller{})
		must(t, err)
		setUID := func(uid uint32) func(*metadata.Tx) error {
			return func(tx *metadata.Tx) error {
				n, err := tx.Inode(file.Ino)
				if err != nil {
					return err
				}
				if tx.Content(n) != tx.ContentVersion(n) || tx.Read(n) != tx.ReadVersion(n) {
					t.Error("the old names give other versions")
				}
				tx.Edit(n).UID = uid
				return nil
			}
		}
		wantUID := func(uid uint32) {
			t.Helper()
			if a, err := other.GetAttr(bg, file.Ino); err != nil || a.UID != uid {
				t.Errorf("another mount sees uid %d, %v, want %d", a.UID, err, uid)
			}
		}
		must(t, m.names.DB.Apply(bg, setUID(1)))
		wantUID(1)
		done := make(chan error, 1)
		m.names.DB.Start(bg, setUID(2), func(err error) { done <- err })
		must(t, <-done)
		wantUID(2)

		w.rotateKey(t)
		must(t, m.names.DB.Renew(bg, file.Ino, w.epoch()))
		if a, err := other.GetAttr(bg, file.Ino); err != nil || a.E != w.epoch() {
			t.Errorf("after Renew the file has epoch %d, %v, want %d", a.E, err, w.epoch())
		}

		m.names.Grant([]lcfs.Ino{root}, false)
		m.names.DB.Slept()
		if a, err := m.GetAttr(bg, root); err != nil || a.Trust != 0 {
			t.Errorf("after Slept the kernel may cache for %s, %v", a.Trust, err)
		}
	})
}
