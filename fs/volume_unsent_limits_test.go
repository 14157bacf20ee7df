package fs

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// cutOffWithStores cuts off a volume with 8 MiB for dirty data. The kernel then writes back a
// mapping of the file "map" that has 14 MiB.
func (l *laptop) cutOffWithStores() (content string) {
	must(l, l.shutDown())
	l.cfg.MemoryLimit = 16 << 20
	l.open()
	f, err := l.root.Create("map")
	must(l, errors.Join(err, l.v.Sync(bg)))
	l.setCut(true)
	l.v.ops.HurryStores()
	pages, written := strings.Repeat("x", 1<<20), make(chan error, 14)
	for i := range int64(cap(written)) {
		go func() { written <- l.v.ops.WriteMapped(bg, f.file, i<<20, []byte(pages)) }()
		harness.Await(l, "the write-back", func() bool { return len(written) > 0 })
		must(l, <-written)
	}
	return strings.Repeat(pages, cap(written))
}

// An ending mount keeps all stores, and its log does not call them lost.
func TestUnsentStoresBeyondMemoryLimit(t *testing.T) {
	withLaptop(t, nil, func(l *laptop) {
		log, err := os.Create(filepath.Join(l.TempDir(), "log"))
		must(l, err)
		defer log.Close()
		l.cfg.Log = slog.New(slog.NewTextHandler(log, nil))
		content := l.cutOffWithStores()
		must(l, l.root.Mkdir("dir", 0o755))
		l.shutDownOffline("dir", "map")
		l.wantFiles(map[string]string{"map": "", "saved/map": content})
		if text, err := os.ReadFile(log.Name()); err != nil || strings.Contains(strings.ReplaceAll(string(text),
			"lost+found", ""), "lost") {
			l.Errorf("the log has %v:\n%s", err, text)
		}
	})
}

// The session ends first, so the bytes need a copy, for which there is no memory.
func TestUnsentChangesAreIncomplete(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.cutOffWithStores()
		l.v.Ended(lcfs.E("session", lcfs.Fenced, nil), func() {})
		err := l.shutDown()
		if left, ok := errors.AsType[*UnsentError](err); !ok || !slices.Equal(left.Incomplete, []string{"map"}) ||
			!strings.Contains(err.Error(), "has lost bytes of map for lack of memory") {
			l.Fatalf("Close: %v, with %+v", err, left)
		}
		_, missing := l.wantFiles(map[string]string{"a": "old", "map": "", "saved/map": ""})
		if !strings.Contains(missing, "map: 14680064 bytes that were written are lost") {
			l.Errorf("missing.txt is %q", missing)
		}
	})
}

// Changes that cannot be saved in 30 tries go to the disk. Sync fails as long as they are there.
func TestUndoneChangesGoToDisk(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.cfg.Fault.Fail("chunkio.commit", 0, lcfs.E("commit", lcfs.Invalid, nil))
		l.save(map[string]string{"b": "new"})
		harness.Await(l, "the file", func() bool {
			if l.v.Sync(bg) == nil {
				l.Fatal("Sync succeeds")
			}
			files := l.listUnsent()
			return len(files) == 1 && files[0].Problem != ""
		})
		if err := l.v.Sync(bg); err == nil || !strings.Contains(err.Error(), l.listUnsent()[0].Path) {
			l.Errorf("Sync: %v", err)
		}
		must(l, l.shutDown())
		l.cfg.Fault = &fault.Set{}
		l.open()
		must(l, l.v.Sync(bg))
		copies, err := l.v.Salvaged(bg)
		if must(l, err); !slices.ContainsFunc(copies, func(dir string) bool {
			b, _ := l.root.ReadFile(dir + "/b")
			return string(b) == "new"
		}) || len(l.listUnsent()) > 0 {
			l.Errorf("lost+found has %q, and the disk %+v", copies, l.listUnsent())
		}
		must(l, l.shutDown())
	})
}

// Each mount on a full cluster goes on in the directory that the first one has begun.
func TestUnsentChangesGetOneDirectory(t *testing.T) {
	withLaptop(t, map[string]string{"a": "0123456789"}, func(l *laptop) {
		l.setCut(true)
		f, err := l.root.OpenFile("a", os.O_WRONLY, 0)
		must(l, err)
		_, err = f.WriteAt([]byte("xx"), 4)
		must(l, errors.Join(err, f.Close()))
		l.save(map[string]string{"d/b": "new"})
		l.shutDownOffline("a", "d/b")
		l.cfg.Fault.Fail("chunkio.commit", 0, lcfs.E("commit", lcfs.NoSpace, nil))
		wantOneDir := func(sync lcfs.Kind) {
			l.open()
			if err := l.v.Sync(bg); err == nil != (sync == 0) || err != nil && lcfs.KindOf(err) != sync {
				l.Errorf("Sync: %v", err)
			}
			if dirs, err := l.v.Salvaged(bg); len(dirs) != 1 {
				l.Errorf("lost+found has %q, %v", dirs, err)
			}
			must(l, l.shutDown())
		}
		wantOneDir(lcfs.NoSpace)
		wantOneDir(lcfs.NoSpace)
		l.cfg.Fault = &fault.Set{}
		wantOneDir(0)
		undone, missing := l.wantFiles(map[string]string{"a": "0123456789", "saved/a": "0123xx6789", "saved/d/b": "new"})
		if !strings.HasSuffix(undone, "d/b\n") || missing != "" {
			l.Errorf("undone.txt is %q, and missing.txt is %q", undone, missing)
		}
	})
}

// On a full cluster, a user finds only the complete file, and takes the name of the other one. The
// next mount leaves the user's file alone, and makes no second copy of the complete one.
func TestUnsentChangesBesideUser(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new", "empty": ""})
		l.shutDownOffline("a", "empty")
		l.cfg.Fault.Fail("chunkio.commit", 0, lcfs.E("commit", lcfs.NoSpace, nil))
		l.open()
		if err := l.v.Sync(bg); lcfs.KindOf(err) != lcfs.NoSpace {
			l.Errorf("Sync: %v", err)
		}
		dirs, err := l.v.Salvaged(bg)
		must(l, err)
		if err := l.root.Rename(dirs[0]+"/a", "a"); !errors.Is(err, os.ErrNotExist) {
			l.Errorf("the incomplete file has a name: %v", err)
		}
		must(l, errors.Join(l.root.WriteFile(dirs[0]+"/a", nil, 0o640), l.shutDown()))
		l.cfg.Fault = &fault.Set{}
		l.wantFiles(map[string]string{"a": "old", "saved/a": "", "saved/a~2": "new", "saved/empty": ""})
	})
}

// Sync looks for files at once. It fails beside a locked file, an empty one, and one that the disk
// does not show.
func TestSyncBesideUnsentFile(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new"})
		l.shutDownOffline("a")
		path := l.listUnsent()[0].Path
		locked, _, err := l.v.unsent.dir.Claim(path)
		must(l, err)
		l.open()
		wantFailure := func() {
			l.Helper()
			if err := l.v.Sync(bg); err == nil || !strings.Contains(err.Error(), path) || len(l.listUnsent()) != 1 {
				l.Errorf("Sync: %v, and the disk has %+v", err, l.listUnsent())
			}
		}
		wantFailure()
		locked.Release()
		if got := l.readFiles()["saved/a"]; got != "new" {
			l.Errorf("lost+found has %q", got)
		}
		must(l, os.WriteFile(path, nil, 0o600))
		wantFailure()
		for _, broken := range []string{path, l.cfg.UnsentDir} {
			must(l, errors.Join(os.RemoveAll(broken), os.Symlink(broken, broken)))
			if err := l.v.Sync(bg); err == nil || !strings.Contains(err.Error(), "cannot be read") {
				l.Errorf("Sync without %s: %v", broken, err)
			}
		}
		must(l, l.shutDown())
	})
}
