package fs

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// laptop is a machine whose network a test can cut.
type laptop struct {
	*testing.T
	cfg    Config // reaches the servers through the cable
	office Config // always reaches them
	v      *Volume
	root   *Root
	closed *Volume // by the last shutDown
	// memnet.Of forgets the network when the test ends, while a failed test's volume still dials
	network client.Network

	mu    sync.Mutex
	cut   bool
	conns []net.Conn
}

// withLaptop runs a test with a volume that works alone, and has the given synced files.
func withLaptop(t *testing.T, files map[string]string, test func(*laptop)) {
	memnet.Run(t, func(t *testing.T) {
		l := &laptop{T: t, office: newConfig(t), network: memnet.Of(t)}
		l.cfg = l.office
		l.cfg.Network, l.cfg.Host, l.cfg.UnsentDir = l.network, "laptop", filepath.Join(t.TempDir(), "unsent")
		l.cfg.Network.Dialer, l.cfg.Fault = l.dial, &fault.Set{}
		l.open()
		defer func() { // the goroutines of an open volume would turn a failure into a panic
			if l.closed != l.v {
				_ = l.shutDown()
			}
		}()
		l.save(files)
		must(t, l.v.Sync(bg))
		test(l)
	})
}

func (l *laptop) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := l.network.Dialer(ctx, addr)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && l.cut {
		return nil, errors.Join(conn.Close(), net.ErrClosed)
	} else if err == nil {
		l.conns = append(l.conns, conn)
	}
	return conn, err
}

func (l *laptop) setCut(cut bool) {
	l.mu.Lock()
	conns := l.conns
	l.cut, l.conns = cut, nil
	l.mu.Unlock()
	for _, conn := range conns {
		conn.Close()
	}
}

func (l *laptop) open() {
	l.setCut(false)
	l.v = openVolume(l, l.cfg)
	l.root = l.v.Root(bg)
	waitFor(l, l.v, true)
}

func (l *laptop) save(files map[string]string) {
	l.Helper()
	for name, content := range files {
		must(l, l.root.MkdirAll(path.Dir(name), 0o755))
		must(l, l.root.WriteFile(name, []byte(content), 0o640))
	}
}

// shutDown closes the volume, which gets as much time as a mount after SIGTERM.
func (l *laptop) shutDown() error {
	ctx, cancel := context.WithTimeout(bg, 40*time.Second)
	defer cancel()
	l.closed = l.v
	return l.v.Close(ctx)
}

// shutDownOffline wants the volume to keep the changes of these paths.
func (l *laptop) shutDownOffline(paths ...string) {
	l.Helper()
	err := l.shutDown()
	left, ok := errors.AsType[*UnsentError](err)
	if !ok || left.Lost != nil || !slices.Equal(left.Paths, paths) || lcfs.KindOf(err) != lcfs.Unavailable {
		l.Fatalf("Close: %v, with %+v; want the paths %q kept", err, left, paths)
	}
}

func (l *laptop) listUnsent() []UnsentFile {
	files, err := ListUnsent(l.cfg.UnsentDir)
	must(l, err)
	return files
}

// readFiles returns the content of each file of the volume. "saved/" stands for each directory of
// lost+found.
func (l *laptop) readFiles() map[string]string {
	must(l, l.v.Sync(bg))
	all := map[string]string{}
	must(l, fs.WalkDir(l.root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := l.root.ReadFile(name)
		if parts := strings.SplitN(name, "/", 3); parts[0] == "lost+found" {
			name = "saved/" + parts[2]
		}
		all[name] = string(content)
		return err
	}))
	return all
}

// wantFiles opens the volume again, compares its files, and returns the texts in lost+found.
func (l *laptop) wantFiles(want map[string]string) (undone, missing string) {
	l.Helper()
	l.open()
	got := l.readFiles()
	undone, missing = got["saved/undone.txt"], got["saved/missing.txt"]
	delete(got, "saved/undone.txt")
	delete(got, "saved/missing.txt")
	if !maps.Equal(got, want) {
		l.Errorf("the volume has %.60q, want %.60q", got, want)
	}
	must(l, l.shutDown())
	if files := l.listUnsent(); len(files) > 0 {
		l.Errorf("the disk still has %+v", files)
	}
	return undone, missing
}

func TestUnsentChangesOutliveVolume(t *testing.T) {
	before := map[string]string{"work/rewritten": "yesterday's work", "work/shortened": "keep this, not that",
		"work/patched": "0123456789", "work/moved": "moved", "work/removed": "removed"}
	withLaptop(t, before, func(l *laptop) {
		large := strings.Repeat("a large secret ", 100_000)
		l.setCut(true)
		l.save(map[string]string{"work/rewritten": "today's secret", "work/shortened": "keep this"})
		f, err := l.root.OpenFile("work/patched", os.O_WRONLY, 0)
		must(l, err)
		_, err = f.WriteAt([]byte("xx"), 4)
		must(l, errors.Join(err, f.Close(), l.root.Rename("work/moved", "work/there"), l.root.Remove("work/removed")))
		l.save(map[string]string{"work/new dir/secret-name": large}) // last: it takes time, and changes then wait
		l.shutDownOffline(`"work/new dir/secret-name"`, "work/patched", "work/removed", "work/rewritten",
			"work/shortened", "work/there")

		files := l.listUnsent()
		if len(files) != 1 || files[0].Size < int64(len(large)) {
			l.Fatalf("the disk has %+v, want one file", files)
		}
		stored, err := os.ReadFile(files[0].Path)
		if must(l, err); bytes.Contains(stored, []byte("secret")) || bytes.Contains(stored, []byte("work")) {
			l.Error("the file has plain text")
		}
		want := maps.Clone(before)
		maps.Copy(want, map[string]string{"saved/work/rewritten": "today's secret", "saved/work/shortened": "keep this",
			"saved/work/patched": "0123xx6789", "saved/work/new dir/secret-name": large})
		undone, missing := l.wantFiles(want)
		if !strings.Contains(undone, "work/moved is there again; it had gone to work/there") ||
			!strings.Contains(undone, "removed  work/removed is there again") || missing != "" {
			l.Errorf("undone.txt is %q, and missing.txt is %q", undone, missing)
		}
	})
}

// A program changes a file without changing its size, and then writes bytes that it has already.
// Or it copies over a file that another machine then removes.
func TestUnsentChangesOfExtents(t *testing.T) {
	before := map[string]string{"source": "head new!", "copied": "head old!", "emptied": "head old!", "gone": "head old!"}
	withLaptop(t, before, func(l *laptop) {
		l.setCut(true)
		from, err := l.root.Open("source")
		must(l, err)
		for _, name := range []string{"copied", "emptied", "gone"} {
			to, err := l.root.OpenFile(name, os.O_WRONLY, 0)
			if must(l, err); name == "emptied" {
				err = errors.Join(to.Truncate(0), to.Truncate(9))
			} else {
				_, err = l.v.ops.Copy(bg, Source{Ino: from.file.Ino, FID: from.file.FID}, 0, to.file, 0, 9)
			}
			if must(l, err); name != "gone" {
				_, err = to.WriteAt([]byte("head"), 0)
			}
			must(l, errors.Join(err, to.Close()))
		}
		l.shutDownOffline("copied", "emptied", "gone")
		other := openVolume(l, l.office)
		must(l, errors.Join(other.Root(bg).Remove("gone"), other.Close(bg)))
		want := maps.Clone(before)
		delete(want, "gone")
		maps.Copy(want, map[string]string{"saved/copied": "head new!", "saved/emptied": "head\x00\x00\x00\x00\x00",
			"saved/gone": "head new!"})
		l.wantFiles(want)
	})
}

// The process may be killed at any time, so the copy is there early. It goes when the changes
// arrive, and no other mount takes it meanwhile.
func TestUnsentChangesArriveLate(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new"})
		closed := make(chan error)
		go func() { closed <- l.shutDown() }()
		time.Sleep(KeepUnsentAfter + time.Second)
		if files := l.listUnsent(); len(files) != 1 {
			l.Errorf("the disk has %+v, want one file", files)
		} else if f, _, err := l.v.unsent.dir.Claim(files[0].Path); f != nil || err != nil {
			l.Errorf("another mount gets the file: %v", err)
		}
		l.setCut(false)
		if must(l, <-closed); len(l.listUnsent()) > 0 {
			l.Error("the copy stays")
		}
		l.wantFiles(map[string]string{"a": "new"})
	})
}

// The kernel writes a mapping back while the mount is cut off. The pages wait for room in their
// project, and then for memory, until the mount has to end.
func TestUnsentStores(t *testing.T) {
	withLaptop(t, nil, func(l *laptop) {
		must(l, errorOfTwo(l.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{},
			ProjectChange{Bytes: new(int64(1 << 30))})))
		l.save(map[string]string{"p/map": "old"})
		must(l, l.shutDown())
		l.cfg.MemoryLimit = 16 << 20
		l.open()
		f, err := l.root.OpenFile("p/map", os.O_RDWR, 0)
		must(l, err)
		large, err := l.root.Create("large")
		must(l, errors.Join(err, l.v.Sync(bg)))
		l.setCut(true)
		brief, cancel := context.WithTimeout(bg, time.Second)
		defer cancel()
		for off := int64(0); err == nil; off += 1 << 20 { // until the memory is full
			err = l.v.ops.Write(brief, large.file, off, make([]byte, 1<<20))
		}
		written := make(chan error, 1)
		go func() { written <- l.v.ops.WriteMapped(bg, f.file, 0, []byte("new")) }()
		if time.Sleep(time.Second); len(written) > 0 {
			l.Error("the pages do not wait")
		}
		l.v.ops.HurryStores()
		harness.Await(l, "the write-back", func() bool { return len(written) > 0 })
		must(l, <-written)
		l.shutDownOffline("large", "p/map")
		l.open()
		if got := l.readFiles()["saved/p/map"]; got != "new" {
			l.Errorf("lost+found has %q", got)
		}
		must(l, l.shutDown())
	})
}

// The first copy counts if the disk has no room for the second one.
func TestUnsentChangesOnFullDisk(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new"})
		asked := make(chan error, 1)
		time.AfterFunc(2*KeepUnsentAfter, func() { // as lcfs umount does
			l.cfg.Fault.Fail("unsent.write", 0, syscall.ENOSPC)
			asked <- errorOfTwo(l.v.KeepUnsent(bg))
		})
		l.shutDownOffline("a")
		must(l, <-asked)
		l.wantFiles(map[string]string{"a": "old", "saved/a": "new"})
	})
}

func TestUnsentChangesAreLostByName(t *testing.T) {
	for _, disk := range []string{"is a file", "hangs"} {
		t.Run(disk, func(t *testing.T) {
			withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
				if disk == "hangs" {
					_, release := l.cfg.Fault.Block("unsent.write", 1)
					defer release()
				} else {
					must(l, os.WriteFile(l.cfg.UnsentDir, nil, 0o600))
				}
				l.setCut(true)
				l.save(map[string]string{"a": "new", "b\x1b": "new"})
				began := time.Now()
				err := l.shutDown()
				if err == nil || !strings.Contains(err.Error(), `the last changes of 2 files are lost: "b\x1b", a;`) ||
					time.Since(began) > 55*time.Second {
					l.Errorf("Close after %v: %v", time.Since(began), err)
				}
			})
		})
	}
}

// Changes that the end of a session has undone, and that are not in lost+found yet, are kept, too.
func TestUnsentIncident(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new", "b": "new"})
		l.v.Ended(lcfs.E("session", lcfs.Fenced, nil), func() {})
		err := l.shutDown()
		if left, ok := errors.AsType[*UnsentError](err); !ok || !slices.Equal(left.Paths, []string{"a", "b"}) {
			l.Fatalf("Close: %v, with %+v", err, left)
		}
		l.wantFiles(map[string]string{"a": "old", "saved/a": "new", "saved/b": "new"})
	})
}

func TestNoSalvage(t *testing.T) {
	withLaptop(t, nil, func(l *laptop) {
		must(l, l.shutDown())
		began := time.Now()
		l.cfg.NoSalvage, l.cfg.UnsentDir = true, ""
		l.cfg.Clock = func() time.Duration { return time.Since(began) }
		l.open()
		l.save(map[string]string{"a": "old"})
		must(l, l.v.Sync(bg))
		l.setCut(true)
		l.save(map[string]string{"a": "new", "b": "new"})
		l.v.Ended(lcfs.E("session", lcfs.Fenced, nil), func() {})
		time.Sleep(15 * time.Second)
		if l.v.CheckProgress() == nil {
			l.Error("a volume without servers makes progress")
		}
		l.setCut(false)
		if l.v.Sync(bg) == nil {
			l.Error("Sync reports no loss")
		}
		if got := l.readFiles(); !maps.Equal(got, map[string]string{"a": "old"}) {
			l.Errorf("the volume has %q", got)
		}
	})
}

// changeUntilErased makes a change in the office, and waits until the chunk of a file is erased.
func (l *laptop) changeUntilErased(file *Info, change func(*Volume) error) {
	other := openVolume(l, l.office)
	chunk, err := lcfs.ParseChunkID(file.Chunks[0].ID)
	must(l, errors.Join(err, change(other), other.Sync(bg)))
	harness.Await(l, "the end of the old chunk", func() bool {
		_, err := other.db.Chunk(bg, chunk, true)
		return lcfs.KindOf(err) == lcfs.NotFound
	})
	must(l, other.Close(bg))
}

// Meanwhile the key changes, and the chunk with the file's other bytes is erased.
func TestUnsentChangesFindMovedBytes(t *testing.T) {
	withLaptop(t, map[string]string{"a": "0123456789"}, func(l *laptop) {
		info, err := l.v.Info(bg, "a")
		must(l, err)
		l.setCut(true)
		f, err := l.root.OpenFile("a", os.O_WRONLY, 0)
		must(l, err)
		_, err = f.WriteAt([]byte("xx"), 4)
		must(l, errors.Join(err, f.Close()))
		l.shutDownOffline("a")

		l.changeUntilErased(info, func(other *Volume) error {
			return errors.Join(other.Root(bg).WriteFile("a", []byte("0123456789"), 0), other.Rotate(bg))
		})
		_, missing := l.wantFiles(map[string]string{"a": "0123456789", "saved/a": "0123xx6789"})
		if !strings.Contains(missing, "are as the file has them now: 0-3 6-9") {
			l.Errorf("missing.txt is %q", missing)
		}
	})
}

// The bytes of a lost copy are erased. The file's earlier content must not stand in for them.
func TestUnsentCopyOfErasedBytes(t *testing.T) {
	withLaptop(t, map[string]string{"source": "0123456789"}, func(l *laptop) {
		info, err := l.v.Info(bg, "source")
		must(l, errors.Join(err, l.shutDown()))
		l.open() // for another chunk
		l.save(map[string]string{"target": "abcdefghij"})
		must(l, l.v.Sync(bg))
		from, err := l.root.Open("source")
		must(l, err)
		to, err := l.root.OpenFile("target", os.O_WRONLY, 0)
		must(l, err)
		_, err = l.root.ReadFile("source")
		must(l, err)
		l.setCut(true)
		_, err = l.v.ops.Copy(bg, Source{Ino: from.file.Ino, FID: from.file.FID}, 0, to.file, 0, 10)
		must(l, errors.Join(err, from.Close(), to.Close()))
		l.shutDownOffline("target")
		l.changeUntilErased(info, func(other *Volume) error { return other.Root(bg).Remove("source") })
		_, missing := l.wantFiles(map[string]string{"target": "abcdefghij", "saved/target": string(make([]byte, 10))})
		if !strings.Contains(missing, "are zeros: 0-9") {
			l.Errorf("missing.txt is %q", missing)
		}
	})
}

// A damaged file stays with its reason, and keeps no other file from being saved. A volume that is
// open finds files that arrive later.
func TestDamagedUnsentFile(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new"})
		l.shutDownOffline("a")
		good := l.listUnsent()[0].Path
		stored, err := os.ReadFile(good)
		damaged := filepath.Join(l.cfg.UnsentDir, "0")
		must(l, errors.Join(err, os.Remove(good), os.WriteFile(damaged, stored[:len(stored)-1], 0o600)))
		l.open()
		if err := l.v.Sync(bg); err == nil || !strings.Contains(err.Error(), damaged) || lcfs.RemedyOf(err) == "" {
			l.Errorf("Sync: %v", err)
		}
		must(l, os.WriteFile(good, stored, 0o600))
		harness.Await(l, "the saved file", func() bool { return len(l.listUnsent()) == 1 })
		if f := l.listUnsent()[0]; f.Path != damaged || !strings.HasPrefix(f.Problem, "the file is damaged; ") {
			l.Errorf("the disk has %+v", f)
		}
		must(l, os.Remove(damaged)) // Sync succeeds again
		if got := l.readFiles()["saved/a"]; got != "new" {
			l.Errorf("lost+found has %q", got)
		}
		must(l, l.shutDown())
	})
}

// A volume that ends at any moment while it saves the changes leaves them to the next one.
func TestUnsentChangesOutliveTheirReader(t *testing.T) {
	withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
		l.setCut(true)
		l.save(map[string]string{"a": "new", "d/b": "new"})
		l.shutDownOffline("a", "d/b")
		ends := 0
		for after := time.Duration(0); len(l.listUnsent()) > 0; after += after/4 + 100*time.Microsecond {
			ends++
			l.setCut(false)
			l.v = openVolume(l, l.cfg)
			time.Sleep(after)
			l.setCut(true)
			_ = l.shutDown() // the session cannot end
		}
		if ends < 4 {
			l.Errorf("only %d volumes have ended early", ends-1)
		}
		l.open()
		dirs, err := l.v.Salvaged(bg)
		must(l, err)
		if !slices.ContainsFunc(dirs, func(dir string) bool {
			a, _ := l.root.ReadFile(dir + "/a")
			b, _ := l.root.ReadFile(dir + "/d/b")
			return !strings.HasSuffix(dir, ".unfinished") && string(a) == "new" && string(b) == "new"
		}) {
			l.Errorf("none of %q is complete", dirs)
		}
		must(l, l.shutDown())
	})
}
