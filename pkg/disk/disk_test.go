package disk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func read(t *testing.T, fs FS, name string) []byte {
	t.Helper()
	f, err := fs.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		t.Fatal(err)
	}
	p := make([]byte, size)
	if _, err := f.ReadAt(p, 0); err != nil && size > 0 {
		t.Fatal(err)
	}
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Both disks have to behave alike as long as nothing fails.
func TestBothDisks(t *testing.T) {
	for name, fs := range map[string]FS{"os": OS{}, "mem": new(Mem)} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "d")
			must(t, fs.MkdirAll(dir))
			a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
			if _, err := fs.OpenFile(a, os.O_RDWR, 0); !errors.Is(err, os.ErrNotExist) {
				t.Fatalf("opened what is not there: %v", err)
			}
			f, err := fs.OpenFile(a, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
			must(t, err)
			must(t, f.Preallocate(10))
			must(t, f.Preallocate(5))
			_, err = f.WriteAt([]byte("xyz"), 8)
			must(t, err)
			must(t, f.Sync())
			must(t, f.Truncate(10))
			must(t, f.Close())
			if _, err := fs.OpenFile(a, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); !errors.Is(err, os.ErrExist) {
				t.Fatalf("created what was there: %v", err)
			}
			must(t, fs.Rename(a, b))
			must(t, fs.SyncDir(dir))
			names, err := fs.ReadDir(dir)
			must(t, err)
			if len(names) != 1 || names[0] != "b" ||
				!bytes.Equal(read(t, fs, b), []byte("\x00\x00\x00\x00\x00\x00\x00\x00xy")) {
				t.Fatalf("%q holds %q", names, read(t, fs, b))
			}
			must(t, fs.Remove(b))
			if err := fs.Remove(b); !errors.Is(err, os.ErrNotExist) {
				t.Fatalf("removed twice: %v", err)
			}
		})
	}
}

func TestReplace(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b", "c")
	must(t, MkdirAll(filepath.Dir(path)))
	must(t, MkdirAll(filepath.Dir(path)))
	for _, want := range []string{"long before", "after"} {
		must(t, Replace(path, []byte(want)))
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%q, %v", got, err)
		}
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
	if err := MkdirAll(filepath.Join(path, "d")); err == nil {
		t.Error("made a directory in a file")
	}
}

func TestCrashKeepsWhatWasSynced(t *testing.T) {
	m := new(Mem)
	f, err := m.OpenFile("d/a", os.O_CREATE, 0)
	must(t, err)
	old := bytes.Repeat([]byte{1}, 4*SectorSize)
	_, err = f.WriteAt(old, 0)
	must(t, err)
	must(t, f.Sync())
	if got := read(t, m.Crash(nil), "d/a"); got != nil {
		t.Fatal("a name survived that was never synced")
	}
	must(t, m.SyncDir("d"))
	_, err = f.WriteAt(bytes.Repeat([]byte{2}, 3*SectorSize), SectorSize/2)
	must(t, err)
	must(t, m.Rename("d/a", "d/b"))

	if got := read(t, m.Crash(nil), "d/a"); !bytes.Equal(got, old) {
		t.Fatal("the synced content is gone")
	}
	torn, renamed := false, false
	for seed := range uint64(50) {
		c := m.Crash(rand.New(rand.NewPCG(seed, 0)))
		got := read(t, c, "d/a")
		if got == nil {
			got, renamed = read(t, c, "d/b"), true
		}
		for s := range 4 { // within a sector it is all or nothing
			part := got[s*SectorSize : (s+1)*SectorSize]
			if s > 0 && s < 3 && bytes.Count(part, part[:1]) != SectorSize {
				t.Fatalf("seed %d: sector %d is torn", seed, s)
			}
		}
		torn = torn || got[SectorSize] != got[2*SectorSize]
	}
	if !torn || !renamed {
		t.Errorf("50 crashes: torn %v, renamed %v", torn, renamed)
	}
}

func TestFullAndFailing(t *testing.T) {
	m := new(Mem)
	m.Before = func(op, name string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	}
	m.SetCapacity(100)
	f, err := m.OpenFile("a", os.O_CREATE, 0)
	must(t, err)
	if err := f.Preallocate(101); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("preallocated: %v", err)
	}
	must(t, f.Preallocate(100))
	if _, err := f.WriteAt(make([]byte, 2), 99); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("wrote: %v", err)
	}
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("synced: %v", err)
	}
}

// TestFailedSyncForgets has a second sync succeed, as on Linux, although what the first one should
// have written is not on the disk.
func TestFailedSyncForgets(t *testing.T) {
	m := new(Mem)
	f, err := m.OpenFile("a", os.O_CREATE, 0)
	must(t, err)
	must(t, m.SyncDir("."))
	_, err = f.WriteAt([]byte("lost"), 0)
	must(t, err)
	m.Before = func(string, string) error { return syscall.EIO }
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("synced: %v", err)
	}
	m.Before = nil
	must(t, f.Sync())
	if here, there := read(t, m, "a"), read(t, m.Crash(nil), "a"); string(here) != "lost" || len(there) > 0 {
		t.Errorf("in memory %q, on the disk %q", here, there)
	}
}
