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

// TestKeptLeaseGoesBack measures for how long a mount keeps a recalled lease.
func TestKeptLeaseGoesBack(t *testing.T) {
	const hold = 50 * time.Millisecond
	for name, c := range map[string]struct {
		busyFor     time.Duration
		bytes       int // of each write
		least, most time.Duration
	}{
		"idle":         {0, 0, 0, 5 * time.Millisecond},
		"soon idle":    {10 * time.Millisecond, 1, 10 * time.Millisecond, 15 * time.Millisecond},
		"busy":         {2 * hold, 1, hold, hold},
		"large writes": {10 * time.Millisecond, 1 << 20, 0, 5 * time.Millisecond},
	} {
		harness.RunInVirtualTime(t, func(t *testing.T) {
			m := newWorld(t).withData(t).mount(t, false)
			m.conn.SetTrust(time.Hour)
			m.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{})
			f := m.openFile(t, m.create(t, root, "file", meta.TypeFile|0o644))
			began, took := time.Now(), make(chan time.Duration)
			kept, _ := m.names.KeepLeases([]lcfs.Ino{root}, hold)
			m.names.Holdings(func(_, _, _, returning []lcfs.Ino) {
				if len(returning) != 1 {
					t.Error("a hello would not list the kept lease as returning")
				}
			})
			go func() {
				m.names.RecallWhenIdle(kept, func(_, _ []lcfs.Ino) {}).End()
				took <- time.Since(began)
			}()
			for ; time.Since(began) < c.busyFor; time.Sleep(time.Millisecond) {
				must(t, m.Write(bg, f, 0, make([]byte, c.bytes)))
			}
			if d := <-took; d < c.least || d > c.most {
				t.Errorf("%s: the mount keeps the lease for %v", name, d)
			}
		})
	}
}
