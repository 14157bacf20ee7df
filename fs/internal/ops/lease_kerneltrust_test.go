package ops_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestKernelTrust holds that the kernel may keep what it is told under a lease on a directory if
// nobody else has wanted that one for a while, or any, and that such a lease goes back only
// when the kernel has forgotten.
func TestKernelTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m := w.mount(t, false)
		m.conn.SetTrust(time.Hour)
		m.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{})
		trust := func(dir lcfs.Ino, name string) time.Duration {
			a, err := m.Create(bg, dir, name, meta.TypeDir|0o755, 0, ops.Caller{})
			must(t, err)
			b, err := m.Lookup(bg, dir, name)
			must(t, err)
			if a.Trust != b.Trust {
				t.Errorf("%s: the kernel may keep for %s what is made, and for %s what is found", name, a.Trust,
					b.Trust)
			}
			return b.Trust
		}
		if trust(root, "first") == 0 {
			t.Error("the kernel may keep nothing, though nobody has ever wanted a lease")
		}
		const other = 77
		m.names.Grant([]lcfs.Ino{other}, false, metadata.Terms{})
		m.names.Recall([]lcfs.Ino{other}, func(_, _ []lcfs.Ino) {})
		if d := trust(root, "early"); d != 0 {
			t.Errorf("the kernel may keep for %s what may be in dispute", d)
		}
		time.Sleep(time.Second)
		kept := trust(root, "late")
		if kept == 0 {
			t.Error("the kernel may keep nothing")
		}
		returning := m.names.Recall([]lcfs.Ino{root}, func(_, _ []lcfs.Ino) { t.Error("given back at once") })
		if returning.Kernel < kept {
			t.Errorf("given back after %s, while the kernel remembers for %s", returning.Kernel, kept)
		}
		if d := trust(root, "after"); d != 0 {
			t.Errorf("the kernel may keep for %s what another mount waits for", d)
		}
	})
}
