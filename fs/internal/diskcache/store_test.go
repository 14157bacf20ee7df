package diskcache

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyWritesCreateTheDirectory(t *testing.T) {
	for op, creates := range map[operation]bool{opRead: false, opTouch: false, opMeasure: true, opWrite: true} {
		s := &store{dir: t.TempDir(), size: 1 << 20}
		must(t, s.perform(request{Op: op}, make([]byte, 16)))
		tag := filepath.Join(ownPath(s.dir), tagName)
		if err := os.Remove(tag); (err == nil) != creates {
			t.Errorf("operation %d: %v", op, err)
		}
		must(t, s.perform(request{Op: op}, make([]byte, 16)))
		if os.Remove(tag) == nil {
			t.Errorf("operation %d creates an existing directory again", op)
		}
	}

	gone := t.TempDir()
	t.Chdir(gone)
	must(t, os.Remove(gone))
	if err := (&store{dir: "cache"}).perform(request{Op: opWrite}, []byte("x")); !errors.Is(err, unix.ENOENT) {
		t.Errorf("a write below a deleted directory: %v", err)
	}
}

// TestCounter shows when a store trusts the counter, and when it counts the files.
func TestCounter(t *testing.T) {
	const claimed, reserved = 100_000, 2 * pageSize
	for name, c := range map[string]struct {
		pair             [2]int64
		newStore, trusts bool
	}{
		"valid":                 {[2]int64{claimed, ^claimed}, false, true},
		"valid, in a new store": {[2]int64{claimed, ^claimed}, true, false},
		"torn":                  {[2]int64{claimed, 0}, false, false},
		"negative":              {[2]int64{-claimed, ^-claimed}, false, false},
	} {
		s := &store{dir: t.TempDir(), size: 1 << 20}
		must(t, s.perform(request{Op: opWrite}, []byte("x")))
		counter := filepath.Join(ownPath(s.dir), counterName)
		text, _ := binary.Append(nil, binary.BigEndian, c.pair)
		must(t, os.WriteFile(counter, text, 0))
		s.counted.Store(!c.newStore)
		must(t, s.perform(request{Op: opWrite}, []byte("x")))
		text, err := os.ReadFile(counter)
		must(t, err)
		used, err := Measure(s.dir)
		if must(t, err); c.trusts {
			used = claimed
		}
		if got := int64(binary.BigEndian.Uint64(text)); got != used+reserved {
			t.Errorf("%s: the counter has %d, want %d", name, got, used+reserved)
		}
	}
}

func TestOnlyChunksCount(t *testing.T) {
	dir, name := t.TempDir(), Name{}.fileName()
	must(t, os.MkdirAll(filepath.Join(ownPath(dir), name), 0o700))
	must(t, os.WriteFile(filepath.Join(ownPath(dir), strings.TrimSuffix(name, chunkSuffix)), nil, 0o600))
	if used, err := Measure(dir); used != 0 || err != nil {
		t.Errorf("%d bytes are in use, %v", used, err)
	}
}

// TestMemoryNeedsASize uses two files for their filesystems: only a memfd lies on tmpfs.
func TestMemoryNeedsASize(t *testing.T) {
	fd, err := unix.MemfdCreate("test", unix.MFD_CLOEXEC)
	must(t, err)
	memory := os.NewFile(uintptr(fd), "memory")
	defer memory.Close()
	pipe, other, err := os.Pipe()
	must(t, errors.Join(err, other.Close()))
	defer pipe.Close()
	for _, size := range []int64{0, 1 << 20} {
		for _, f := range []*os.File{memory, pipe} {
			_, err := (&store{size: size}).computeUsage(directory{f}, 0)
			if (err != nil) != (size == 0 && f == memory) {
				t.Errorf("size %d in %s: %v", size, f.Name(), err)
			}
		}
	}
}
