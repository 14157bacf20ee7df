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

// TestChangeReplaced changes an inode that another mount has replaced after its lookup. The change
// keeps the inode no longer than the rename does.
func TestChangeReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		kind         uint32
		open, leased bool // a program has the file open during the rename; the change has a read lease
	}{
		"file":       {kind: meta.TypeFile},
		"open file":  {kind: meta.TypeFile, open: true},
		"directory":  {kind: meta.TypeDir},
		"socket":     {kind: meta.TypeSocket},
		"with lease": {kind: meta.TypeFile, leased: true},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t)
			m, replacer := w.mount(t, false), w.mount(t, false)
			old := m.create(t, root, "name", c.kind|0o644)
			replacer.create(t, root, "next", c.kind|0o644)
			if c.open {
				replacer.openFile(t, old)
			}
			must(t, replacer.Rename(ops.ForKernel(bg), root, "next", root, "name", 0))
			replacer.Volume.ReleaseForKernel(old)
			if c.open {
				replacer.Release(old)
			}
			replacer.conn.AwaitReleases()
			if c.leased {
				m.conn.SetTrust(time.Hour)
				m.names.Grant([]lcfs.Ino{root}, false, metadata.Terms{})
			}
			chmod := func() error {
				_, err := m.SetAttr(bg, old, ops.Change{Mode: new(uint32(0o600))})
				return err
			}
			must(t, m.Volume.ChangeEvenIfReplaced(bg, old, chmod))
			if a, err := replacer.GetAttr(bg, old); err != nil || a.Mode != c.kind|0o600 {
				t.Errorf("the replaced inode has the mode %o, %v", a.Mode, err)
			}

			time.Sleep(2 * time.Second)
			synctest.Wait()
			wantKind(t, "chmod after two seconds", m.Volume.ChangeEvenIfReplaced(bg, old, chmod), lcfs.Stale)
		}))
	}
}

// TestOpenRemovedBeforeCommit opens a file whose removal the masters do not have yet. Its data is
// gone all the same.
func TestOpenRemovedBeforeCommit(t *testing.T) {
	inVirtualTime(func(t *testing.T) {
		m := newWorld(t).mount(t, false)
		ino := m.create(t, root, "file", meta.TypeFile|0o644)
		m.grantVolumeLease()
		must(t, m.Unlink(bg, root, "file"))
		_, err := m.Open(bg, ino, false)
		wantKind(t, "open", err, lcfs.Stale)
	})(t)
}
