package fs

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// TestGuardedStores writes pages back under the guard of an ended session. Only a change by another
// mount, after the guard's time, may cost a page.
func TestGuardedStores(t *testing.T) { memnet.Run(t, testGuardedStores) }

func testGuardedStores(t *testing.T) {
	cfg := newConfig(t)
	v, other := openVolume(t, cfg), openVolume(t, cfg)
	_, theirs, err := other.ops.CreateFile(bg, lcfs.RootIno, "file", meta.TypeFile|0o644, ops.Caller{}, false)
	must(t, err)
	mine, err := v.ops.Open(bg, theirs.Ino, false)
	must(t, err)
	change := func() {
		must(t, other.ops.Write(bg, theirs, 0, []byte("theirs")))
		must(t, other.ops.FsyncFile(bg, theirs))
	}
	store := func(when string, want lcfs.Kind) {
		t.Helper()
		time.Sleep(time.Second)
		must(t, v.ops.WriteMapped(bg, mine, 0, []byte("stored")))
		if err := v.ops.FsyncFile(bg, mine); lcfs.KindOf(err) != want {
			t.Errorf("a page %s: %v, want %v", when, err, want)
		}
	}
	change()
	time.Sleep(time.Second)
	end := v.data.GuardStores([]lcfs.Ino{mine.Ino}, v.db.Now())
	store("after an earlier change", 0)
	store("after the mount's own page", 0)
	change()
	store("after a later change", lcfs.IO)
	store("after a lost page", lcfs.IO)
	end()
	store("after the guard", 0)
	v.ops.Release(mine.Ino)
	other.ops.Release(theirs.Ino)
	must(t, v.Close(bg))
	must(t, other.Close(bg))
}

// cleanPages is a kernel that has written back all pages of these mapped files.
type cleanPages []lcfs.Ino

func (p cleanPages) ListMappable() []lcfs.Ino      { return p }
func (cleanPages) WriteBack(context.Context) error { return nil }

func (cleanPages) GuardStoppedMappings(int64, func(lcfs.Ino) func()) map[shares.Party][]func() {
	return nil
}

// TestStoresOutliveSession ends the session of a mount that is cut off, while an fsync of its pages
// is under way, and further pages are dirty.
func TestStoresOutliveSession(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Root) error
		want   string
		isLost bool
	}{
		"chmod":   {func(r *Root) error { return r.Chmod("a", 0o600) }, "STORED", false},
		"restore": {func(*Root) error { return nil }, "before", true},
		"write":   {func(r *Root) error { return r.WriteFile("a", []byte("theirs"), 0) }, "theirs", true},
		"remove":  {func(r *Root) error { return r.Remove("a") }, "", true},
		"remove while open": {func(r *Root) error {
			_, err := r.OpenFile("a", os.O_RDWR, 0)
			return errors.Join(err, r.Remove("a"))
		}, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			withLaptop(t, map[string]string{"a": "before"}, func(l *laptop) {
				f, err := l.root.OpenFile("a", os.O_RDWR, 0)
				must(l, err)
				l.setCut(true)
				since, synced := l.v.db.Now(), make(chan error)
				must(l, l.v.ops.WriteMapped(bg, f.file, 0, []byte("STOred")))
				go func() { synced <- l.v.ops.FsyncFile(bg, f.file) }()
				time.Sleep(time.Second)
				must(l, l.v.ops.WriteMapped(bg, f.file, 3, []byte("RED")))
				other := openVolume(l, l.office) // ends the session
				defer other.Close(bg)
				must(l, c.change(other.Root(bg)))
				must(l, other.Sync(bg))
				l.v.data.NoteSessionEnd()
				defer l.v.guardStores(cleanPages{f.file.Ino}, since)()
				if name == "restore" {
					l.v.loseOpenChanges()
				}
				l.setCut(false)
				if err := <-synced; (err != nil) != c.isLost {
					l.Errorf("fsync: %v", err)
				}
				if b, err := other.Root(bg).ReadFile("a"); string(b) != c.want {
					l.Errorf("the file has %q, %v, want %q", b, err, c.want)
				}
				time.Sleep(time.Minute)
				if _, err := other.Root(bg).Stat("lost+found"); (err == nil) != c.isLost {
					l.Errorf("lost+found: %v", err)
				}
			})
		})
	}
}
