package offsite

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
)

// testDirectory is a directory with the file objects/ab/one.
type testDirectory struct {
	*testing.T
	Destination
	path string
}

func newTestDirectory(t *testing.T, path string) testDirectory {
	d := testDirectory{t, NewDirectory(path, nil), path}
	d.must(d.put("objects/ab/one", "old"), d.put("objects/ab/one", "0123456789"))
	return d
}

func (d testDirectory) must(errs ...error) {
	d.Helper()
	if err := errors.Join(errs...); err != nil {
		d.Fatal(err)
	}
}

func (d testDirectory) wantKind(kind lcfs.Kind, errs ...error) {
	d.Helper()
	for i, err := range errs {
		if lcfs.KindOf(err) != kind || lcfs.RemedyOf(err) == "" {
			d.Errorf("error %d is %v, want %q with a remedy", i, err, kind)
		}
	}
}

func (d testDirectory) put(name, text string) error {
	return d.Put(d.Context(), name, sectionOf([]byte(text)), time.Time{})
}

func (d testDirectory) read(name string) error {
	return readAt(d.Context(), d, name, "", 0, make([]byte, 1))
}

func (d testDirectory) wantFiles(folder string, want ...string) {
	d.Helper()
	var got []string
	d.must(d.List(d.Context(), folder, func(f File) error { got = append(got, f.Name); return nil }))
	if !slices.Equal(got, want) {
		d.Errorf("%s has %q, want %q", folder, got, want)
	}
}

func TestDirectory(t *testing.T) {
	d, ctx := newTestDirectory(t, t.TempDir()), t.Context()
	for off, want := range map[int64]string{2: "2345", 8: "89", 11: ""} {
		r, err := d.Get(ctx, "objects/ab/one", "", off, 4)
		d.must(err)
		got, err := io.ReadAll(r)
		if d.must(err, r.Close()); string(got) != want {
			t.Errorf("at %d: %q, want %q", off, got, want)
		}
	}
	d.wantFiles("objects/", "objects/ab/one")
	d.wantFiles("copies/")
	d.wantKind(lcfs.Unsupported, d.Put(ctx, "locked", sectionOf(nil), time.Now()))
	ended, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := d.List(ended, "objects/", func(File) error { cancel(); return nil }); err == nil {
		t.Error("a cancelled listing succeeds")
	}
	d.must(d.Delete(ctx, "objects/ab/one"), d.Delete(ctx, "copies/none"), d.Sync(ctx))
	d.wantKind(lcfs.NotFound, d.read("objects/ab/one"))

	d.must(os.RemoveAll(d.path))
	d.wantKind(lcfs.Unavailable, d.put("a", ""), d.read("a"), d.List(ctx, "objects/", nil), d.Delete(ctx, "a"), d.Sync(ctx))
	d.must(syscall.Mkfifo(d.path, 0o600))
	d.wantKind(lcfs.Unavailable, d.read("a"))
}

func TestDirectoryWithForeignEntries(t *testing.T) {
	d, ctx := newTestDirectory(t, t.TempDir()), t.Context()
	d.must(syscall.Mkfifo(d.path+"/objects/ab/fifo", 0o600), syscall.Mkfifo(d.path+"/copies", 0o600),
		os.Symlink("one", d.path+"/objects/ab/link"), os.Symlink("ab", d.path+"/objects/cd"))
	d.wantFiles("objects/", "objects/ab/one")
	d.wantKind(lcfs.NotFound, d.read("objects/ab/fifo"), d.read("objects/ab/link"), d.read("objects/cd/one"))
	d.wantKind(lcfs.Unsupported, d.List(ctx, "copies/", nil), d.put("objects/cd/one", ""), d.Delete(ctx, "objects/cd/one"))
	d.must(d.put("objects/ab/fifo", "x"), d.put("objects/ab/link", ""), d.read("objects/ab/fifo"), d.read("objects/ab/one"))

	// a run deletes all that this folder lists
	d.must(os.Remove(d.path+"/lcfs-partial"), os.Symlink("objects/ab", d.path+"/lcfs-partial"))
	d.wantKind(lcfs.Unsupported, d.List(ctx, PartialFolder, nil))
}

func TestDirectoryOnSmallDisk(t *testing.T) {
	path := t.TempDir()
	if err := syscall.Mount("tmpfs", path, "tmpfs", 0, "size=64k"); err != nil {
		t.Skip("needs root:", err)
	}
	defer syscall.Unmount(path, syscall.MNT_DETACH)
	d := newTestDirectory(t, path)
	d.wantKind(lcfs.NoSpace, d.put("objects/ab/large", strings.Repeat("x", 1<<20)))
	d.wantFiles("objects/", "objects/ab/one")
	d.wantFiles(PartialFolder)
	d.must(syscall.Unmount(path, syscall.MNT_DETACH))
	d.wantKind(lcfs.Unavailable, d.put("objects/ab/two", "x"))
}

func TestDirectoryWithDamagedInode(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	defer syscall.Unmount(dir+"/disk", syscall.MNT_DETACH)
	cmd := exec.Command("sh", "-ec", `cd "$0"; mkdir -p disk tree/copies; touch tree/copies/bad; echo x >tree/copies/good
		mkfs.ext4 -q -d tree image 8M; debugfs -w -R 'clri /copies/bad' image
		mount -o loop,ro,errors=continue image disk`, dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	d, sizes := NewDirectory(dir+"/disk", nil), map[string]int64{}
	err := d.List(t.Context(), copiesFolder, func(f File) error { sizes[f.Name] = f.Size; return nil })
	if err != nil || !maps.Equal(sizes, map[string]int64{"copies/bad": 0, "copies/good": 2}) {
		t.Errorf("the listing has %v: %v", sizes, err)
	}
}

func TestLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := NewLimiter(1000)
		time.Sleep(time.Hour) // earns no burst
		began := time.Now()
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				r := limit.Pace(t.Context(), sectionOf(make([]byte, 2500)))
				if n, _ := r.Read(make([]byte, 2500)); n > 50 {
					t.Errorf("a burst of %d bytes", n)
				}
				_, _ = io.Copy(io.Discard, r)
			})
		}
		readers.Wait()
		if took := time.Since(began); took.Round(100*time.Millisecond) != 10*time.Second {
			t.Errorf("10,000 bytes took %v", took)
		}
	})
}
