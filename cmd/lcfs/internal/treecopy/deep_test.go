package treecopy

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// makeNestedDirs creates a chain of directories below path, and returns the deepest, to be closed.
func makeNestedDirs(t *testing.T, path, name string, levels int) int {
	fd, err := unix.Open(path, unix.O_RDONLY, 0)
	must(t, err)
	for range levels {
		if err := unix.Mkdirat(fd, name, 0o755); err != unix.EEXIST {
			must(t, err)
		}
		next, err := unix.Openat(fd, name, unix.O_RDONLY, 0)
		must(t, errors.Join(err, unix.Close(fd)))
		fd = next
	}
	return fd
}

// TestDeepLinks clones hard links whose paths are too long for the kernel.
func TestDeepLinks(t *testing.T) {
	from, to, name := t.TempDir(), t.TempDir(), strings.Repeat("n", 255)
	deep := makeNestedDirs(t, from, name, 40)
	defer unix.Close(deep)
	must(t, errors.Join(unix.Mknodat(deep, "a", unix.S_IFREG|0o644, 0), unix.Linkat(deep, "a", deep, "b", 0)))
	must(t, Clone(t.Context(), openDir(t, from), ".", openDir(t, to)))
	clone := makeNestedDirs(t, to, name, 40)
	defer unix.Close(clone)
	var st unix.Stat_t
	if must(t, unix.Fstatat(clone, "b", &st, 0)); st.Nlink != 2 {
		t.Errorf("the clone's file has %d names", st.Nlink)
	}
}

// TestDeepNames compares trees that differ only in a part of a path that is too long to keep.
func TestDeepNames(t *testing.T) {
	name := strings.Repeat("n", 255)
	survey := func(first, second string) *Survey { // the file lies below first
		top := t.TempDir()
		for _, middle := range []string{first, second} {
			must(t, os.MkdirAll(top+"/"+name+"/"+middle, 0o755))
			deep := makeNestedDirs(t, top+"/"+name+"/"+middle, name, 20)
			if middle == first {
				must(t, unix.Mknodat(deep, "file", unix.S_IFREG|0o644, 0))
			}
			must(t, unix.Close(deep))
		}
		d := openDir(t, top)
		var age func(d *Dir, name string, st *unix.Stat_t) error
		age = func(d *Dir, name string, st *unix.Stat_t) error {
			must(t, unix.UtimesNanoAt(d.Fd(), name, make([]unix.Timespec, 2), 0))
			if st.Mode&unix.S_IFMT != unix.S_IFDIR {
				return nil
			}
			return d.forEachInSubdir(name, st, age)
		}
		st, err := d.statExisting(name)
		must(t, errors.Join(err, age(d, name, st)))
		s, err := d.Survey(t.Context(), name, nil, new(atomic.Int64))
		must(t, err)
		return s
	}
	if s := survey("a", "b"); !s.Alike(survey("a", "b")) || s.Alike(survey("b", "a")) {
		t.Error("the survey does not tell the trees apart by their whole paths")
	}
}

// TestTooDeep: a container's user can nest directories without end. A copy and a survey stop with
// an error, all need little memory, and the removal needs few descriptors.
func TestTooDeep(t *testing.T) {
	var limit unix.Rlimit
	if must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)); limit.Cur < 3*maxDepth {
		t.Skipf("the limit of %d open files would stop the copy first", limit.Cur)
	}
	dir := t.TempDir()
	must(t, errors.Join(os.Mkdir(dir+"/from", 0o755), os.Mkdir(dir+"/to", 0o755)))
	must(t, unix.Close(makeNestedDirs(t, dir+"/from", strings.Repeat("n", 255), maxDepth+10)))
	d := openDir(t, dir)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := Clone(t.Context(), d, "from", openDir(t, dir+"/to")); !errors.Is(err, errTooDeep) {
		t.Errorf("the copy ends with %.300v", err)
	}
	if _, err := d.Survey(t.Context(), "from", nil, new(atomic.Int64)); !errors.Is(err, errTooDeep) {
		t.Errorf("the survey ends with %.300v", err)
	}

	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 100, Max: limit.Max}))
	err := errors.Join(d.Remove("from"), d.Remove("to"))
	must(t, errors.Join(unix.Setrlimit(unix.RLIMIT_NOFILE, &limit), err))
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 100<<20 {
		t.Errorf("%d MiB were allocated", (after.TotalAlloc-before.TotalAlloc)>>20)
	}
	if left, err := d.Names(); err != nil || len(left) > 0 {
		t.Errorf("%q stay: %v", left, err)
	}
}
