package ops_test

import (
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// A file that another mount has open keeps its closed bytes, however it loses its last name.
func TestRemovalKeepsBytesForOtherMount(t *testing.T) {
	unlink := func(t *testing.T, m *mount) { must(t, m.Unlink(bg, root, "file")) }
	replace := func(t *testing.T, m *mount) {
		m.create(t, root, "new", meta.TypeFile|0o644)
		must(t, m.Rename(bg, root, "new", root, "file", 0))
	}
	unlinkAfterRecall := func(t *testing.T, m *mount) {
		m.names.Recall([]lcfs.Ino{root}, func(_, _ []lcfs.Ino) {})
		unlink(t, m)
	}
	for name, c := range map[string]struct {
		remove       func(*testing.T, *mount)
		isAfterClose bool
	}{
		"unlink":                 {unlink, true},
		"rename":                 {replace, true},
		"unlink during a return": {unlinkAfterRecall, true},
		"unlink before a write":  {unlink, false},
	} {
		t.Run(name, func(t *testing.T) {
			harness.RunInVirtualTime(t, func(t *testing.T) { testRemovalKeepsBytes(t, c.remove, c.isAfterClose) })
		})
	}
}

func testRemovalKeepsBytes(t *testing.T, remove func(*testing.T, *mount), isAfterClose bool) {
	w := newWorld(t).withData(t)
	holder, reader := w.mount(t, false), w.mount(t, false)
	ino := reader.create(t, root, "file", meta.TypeFile|0o644)
	open := reader.openFile(t, ino)
	holder.conn.SetTrust(time.Hour)
	holder.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{Open: []lcfs.Ino{ino}})
	f, err := holder.Open(bg, ino, false)
	must(t, err)
	if !isAfterClose {
		remove(t, holder)
	}
	must(t, holder.Write(bg, f, 0, []byte("closed")))
	holder.Release(ino)
	if isAfterClose {
		remove(t, holder)
	}
	must(t, holder.names.FlushJournal(bg))
	if got := reader.readPart(t, open, 0, 10); string(got) != "closed" {
		t.Errorf("the other mount reads %q", got)
	}
}

// TestFreedDirectoryGoesStale has a mount read a removed directory under a lease. The masters then
// free the directory, and recall no lease for that.
func TestFreedDirectoryGoesStale(t *testing.T) {
	harness.RunInVirtualTime(t, testFreedDirectoryGoesStale)
}

func testFreedDirectoryGoesStale(t *testing.T) {
	w := newWorld(t)
	remover, reader := w.mount(t, false), w.mount(t, false)
	dir := remover.create(t, root, "dir", meta.TypeDir|0o755)
	must(t, remover.names.Open(bg, dir))
	must(t, remover.Rmdir(bg, root, "dir"))
	reader.conn.SetTrust(time.Hour)
	reader.names.Grant([]lcfs.Ino{dir}, false, metadata.Terms{})
	if a, err := reader.GetAttr(bg, dir); err != nil || a.Nlink != 0 {
		t.Fatalf("the removed directory has %d links: %v", a.Nlink, err)
	}
	remover.names.Close(dir)
	remover.conn.AwaitReleases()
	if _, err := reader.GetAttr(bg, dir); lcfs.KindOf(err) != lcfs.Stale {
		t.Errorf("the freed directory gives %v", err)
	}
}
