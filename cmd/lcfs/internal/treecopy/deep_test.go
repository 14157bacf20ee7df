package treecopy

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// nest creates a chain of directories below path, and returns the deepest, to be closed.
func nest(t *testing.T, path, name string, levels int) int {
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
	deep := nest(t, from, name, 40)
	defer unix.Close(deep)
	must(t, errors.Join(unix.Mknodat(deep, "a", unix.S_IFREG|0o644, 0), unix.Linkat(deep, "a", deep, "b", 0)))
	must(t, Clone(t.Context(), open(t, from), ".", open(t, to)))
	clone := nest(t, to, name, 40)
	defer unix.Close(clone)
	var st unix.Stat_t
	if must(t, unix.Fstatat(clone, "b", &st, 0)); st.Nlink != 2 {
		t.Errorf("the clone's file has %d names", st.Nlink)
	}
}

// TestTooDeep: a container's user can nest directories without end. A copy stops with an error, and
// the removal needs little memory and few descriptors.
func TestTooDeep(t *testing.T) {
	var limit unix.Rlimit
	if must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)); limit.Cur < 3*maxDepth {
		t.Skipf("the limit of %d open files would stop the copy first", limit.Cur)
	}
	dir := t.TempDir()
	must(t, errors.Join(os.Mkdir(dir+"/from", 0o755), os.Mkdir(dir+"/to", 0o755)))
	must(t, unix.Close(nest(t, dir+"/from", strings.Repeat("n", 255), maxDepth+10)))
	d := open(t, dir)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := Clone(t.Context(), d, "from", open(t, dir+"/to")); !errors.Is(err, errTooDeep) {
		t.Errorf("the copy ends with %.300v", err)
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
