package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestPromises holds what docs/reference/semantics.md says that two mounts see of one another, line
// by line.
func TestPromises(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	for _, line := range []struct {
		name string
		test func(t *testing.T, here, there string)
	}{
		{"names", promiseNames}, {"write", promiseWrite}, {"open", promiseOpen}, {"append", promiseAppend},
		{"append by fcntl", promiseAppendLater}, {"readdir", promiseReaddir},
		{"rewinddir", promiseRewind},
		{"mmap", promiseMmap}, {"locks", promiseLocks}, {"end after a cut", promiseEnd},
		{"removed directory", promiseRemoved}, {"moved directory", promiseMoved},
		{"moved beside others", promiseMovedBeside}, {"replaced", promiseReplaced},
	} {
		t.Run(line.name, func(t *testing.T) {
			here := filepath.Join(c.Mounts[0], line.name)
			must(t, os.Mkdir(here, 0o755))
			line.test(t, here, filepath.Join(c.Mounts[1], line.name))
		})
	}
}

// promiseNames changes names and attributes again and again: the other mount, which has just
// looked, sees each at once.
func promiseNames(t *testing.T, here, there string) {
	exists := func(name string, want bool) {
		t.Helper()
		if _, err := os.Lstat(filepath.Join(there, name)); (err == nil) != want || err != nil &&
			!errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("%s: %v, want it there: %v", name, err, want)
		}
	}
	for i := range 20 {
		a, b := fmt.Sprint("a", i), fmt.Sprint("b", i)
		exists(a, false)
		must(t, os.Mkdir(filepath.Join(here, a), 0o755))
		exists(a, true)
		must(t, os.Rename(filepath.Join(here, a), filepath.Join(here, b)))
		exists(a, false)
		exists(b, true)
		must(t, os.Chmod(filepath.Join(here, b), 0o700))
		if st, err := os.Stat(filepath.Join(there, b)); err != nil || st.Mode().Perm() != 0o700 {
			t.Fatalf("after chmod: %v, %v", st, err)
		}
		must(t, os.Remove(filepath.Join(here, b)))
		exists(b, false)
		must(t, os.WriteFile(filepath.Join(here, a), nil, 0o644))
		exists(a, true)
		must(t, os.Link(filepath.Join(here, a), filepath.Join(here, b)))
		exists(b, true)
		must(t, os.Remove(filepath.Join(here, a)))
		exists(a, false)
	}
}

func promiseWrite(t *testing.T, here, there string) {
	f, err := os.Create(filepath.Join(here, "file"))
	must(t, err)
	defer f.Close()
	read := func() string {
		b, err := os.ReadFile(filepath.Join(there, "file"))
		must(t, err)
		return string(b)
	}
	write := func(text string) { _, err := f.WriteString(text); must(t, err) }
	write("synced")
	must(t, f.Sync())
	if got := read(); got != "synced" {
		t.Errorf("after fsync: %q", got)
	}
	write(", later")
	Wait(t, "bytes that are neither synced nor closed", func() error {
		if got := read(); got != "synced, later" {
			return errors.New(got)
		}
		return nil
	})
	write(", closed")
	must(t, f.Close())
	if got := read(); got != "synced, later, closed" {
		t.Errorf("after close: %q", got)
	}
}

// promiseOpen has the two write the same file in turn.
func promiseOpen(t *testing.T, here, there string) {
	for i := range 40 {
		want := strings.Repeat(fmt.Sprint(i, " "), 1+i*100)
		must(t, os.WriteFile(filepath.Join(here, "file"), []byte(want), 0o644))
		here, there = there, here
		if got, err := os.ReadFile(filepath.Join(here, "file")); err != nil || string(got) != want {
			t.Fatalf("turn %d: %d bytes, %v; want %d", i, len(got), err, len(want))
		}
	}
}

// promiseAppend has both add lines at the same time: each is there once, whole, and
// those of one in their order.
func promiseAppend(t *testing.T, here, there string) {
	const lines = 60
	done := make(chan error, 2)
	for _, dir := range []string{here, there} {
		go func() {
			f, err := os.OpenFile(filepath.Join(dir, "log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
			for i := 0; err == nil && i < lines; i++ {
				_, err = fmt.Fprintf(f, "%s %d\n", dir, i)
			}
			if err == nil {
				err = f.Close()
			}
			done <- err
		}()
	}
	must(t, errors.Join(<-done, <-done))
	b, err := os.ReadFile(filepath.Join(here, "log"))
	must(t, err)
	next := map[string]int{}
	for line := range strings.Lines(string(b)) {
		by, number, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if number != fmt.Sprint(next[by]) {
			t.Fatalf("line %q, want number %d", line, next[by])
		}
		next[by]++
	}
	if next[here] != lines || next[there] != lines {
		t.Errorf("lines: %v, want %d of each", next, lines)
	}
}

// promiseAppendLater sets O_APPEND of an open file; the other mount has moved the end since.
func promiseAppendLater(t *testing.T, here, there string) {
	f, err := os.Create(filepath.Join(here, "log"))
	must(t, err)
	defer f.Close()
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, unix.O_APPEND)
	must(t, err)
	want := ""
	for i := range 3 {
		ours, theirs := fmt.Sprint("ours ", i, "\n"), fmt.Sprint("theirs ", i, "\n")
		want += ours + theirs
		_, err = f.WriteString(ours)
		must(t, errors.Join(err, f.Sync()))
		other, err := os.OpenFile(filepath.Join(there, "log"), os.O_APPEND|os.O_WRONLY, 0)
		must(t, err)
		_, err = other.WriteString(theirs)
		must(t, errors.Join(err, other.Close()))
	}
	got := make([]byte, 100)
	n, err := f.ReadAt(got, 0)
	if string(got[:n]) != want || err != io.EOF {
		t.Errorf("%q, %v; want %q", got[:n], err, want)
	}
}

// promiseReaddir lists while names come and go elsewhere: what stays is there once.
func promiseReaddir(t *testing.T, here, there string) {
	var stay []string
	for i := range 300 {
		stay = append(stay, fmt.Sprintf("stays%03d", i))
		must(t, os.WriteFile(filepath.Join(here, stay[i]), nil, 0o644))
	}
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for i := 0; err == nil; i++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			name := filepath.Join(here, fmt.Sprint("comes", i%50))
			if err = os.WriteFile(name, nil, 0o644); err == nil {
				err = os.Remove(name)
			}
		}
		stopped <- err
	}()
	for range 10 {
		d, err := os.Open(there)
		must(t, err)
		names, err := d.Readdirnames(-1)
		must(t, errors.Join(err, d.Close()))
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "stays") })
		slices.Sort(names)
		if !slices.Equal(names, stay) {
			t.Errorf("%d names that stay, want %d", len(names), len(stay))
		}
	}
	close(stop)
	must(t, <-stopped)
}

// promiseRewind has one mount list a directory until its kernel may keep the names, and open it.
// The other one adds a name, and sets back the time by which the first kernel could tell; then the
// first reads through what it has opened.
func promiseRewind(t *testing.T, here, there string) {
	have := 0
	for range 3 {
		for range 25 {
			names, err := os.ReadDir(there)
			must(t, err)
			if len(names) != have {
				t.Fatalf("%d names, want %d", len(names), have)
			}
			time.Sleep(100 * time.Millisecond)
		}
		d, err := os.Open(there)
		must(t, err)
		var st unix.Stat_t
		must(t, unix.Stat(here, &st))
		for range 2 {
			have++
			must(t, os.WriteFile(filepath.Join(here, fmt.Sprint("file", have)), nil, 0o644))
			must(t, os.Chtimes(here, time.Time{}, time.Unix(st.Mtim.Unix())))
			_, err = d.Seek(0, io.SeekStart)
			must(t, err)
			if names, err := d.Readdirnames(-1); err != nil || len(names) != have {
				t.Errorf("%d names, %v; want %d", len(names), err, have)
			}
		}
		must(t, d.Close())
	}
}

func promiseMmap(t *testing.T, here, there string) {
	for i := range 10 {
		want := bytes.Repeat([]byte{byte('a' + i)}, 10_000)
		must(t, os.WriteFile(filepath.Join(here, "file"), want, 0o644))
		f, err := os.Open(filepath.Join(there, "file"))
		must(t, err)
		mem, err := unix.Mmap(int(f.Fd()), 0, len(want), unix.PROT_READ, unix.MAP_SHARED)
		must(t, err)
		if !bytes.Equal(mem, want) {
			t.Errorf("mapped after open: %q…, want %q…", mem[:3], want[:3])
		}
		must(t, errors.Join(unix.Munmap(mem), f.Close()))
	}
	f, err := os.OpenFile(filepath.Join(here, "file"), os.O_RDWR, 0)
	must(t, err)
	mem, err := unix.Mmap(int(f.Fd()), 0, 10, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	for _, stored := range []struct {
		text string
		end  func() error
	}{{"synced", func() error { return unix.Msync(mem, unix.MS_SYNC) }},
		{"closed", func() error { return errors.Join(f.Close(), unix.Munmap(mem)) }}} {
		copy(mem, stored.text)
		must(t, stored.end())
		Wait(t, "what was stored through a mapping that is "+stored.text, func() error {
			// the kernel does not wait for the end of a mapping
			if got, err := os.ReadFile(filepath.Join(there, "file")); err != nil ||
				!bytes.HasPrefix(got, []byte(stored.text)) {
				return fmt.Errorf("%.10q, %w", got, err)
			}
			return nil
		})
	}
}

// promiseLocks counts in a file under a lock, in both mounts.
func promiseLocks(t *testing.T, here, there string) {
	must(t, os.WriteFile(filepath.Join(here, "count"), []byte("0"), 0o644))
	done := make(chan error, 2)
	const each = 15
	for _, dir := range []string{here, there} {
		go func() {
			done <- func() error {
				for range each {
					if err := incrementUnderLock(filepath.Join(dir, "count")); err != nil {
						return err
					}
				}
				return nil
			}()
		}()
	}
	must(t, errors.Join(<-done, <-done))
	if b, err := os.ReadFile(filepath.Join(here, "count")); err != nil || string(b) != fmt.Sprint(2*each) {
		t.Errorf("counted to %q, %v; want %d", b, err, 2*each)
	}
}

func incrementUnderLock(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	var n int
	if _, err := fmt.Fscan(f, &n); err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(fmt.Sprint(n+1)), 0)
	return err
}

// promiseEnd lengthens a file in each way, and has the other mount shorten it under a lock. The
// next holder of the lock finds the new end.
func promiseEnd(t *testing.T, here, there string) {
	const long, short = 9000, 10
	must(t, os.WriteFile(filepath.Join(here, "source"), make([]byte, long), 0o644))
	source, err := os.Open(filepath.Join(here, "source"))
	must(t, err)
	defer source.Close()
	write := func(f *os.File) error { _, err := f.Write(make([]byte, long)); return err }
	for name, lengthen := range map[string]func(*os.File) error{
		"write":     write,
		"truncate":  func(f *os.File) error { return f.Truncate(long) },
		"fallocate": func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, long) },
		"copy": func(f *os.File) error {
			_, err := unix.CopyFileRange(int(source.Fd()), new(int64), int(f.Fd()), nil, long, 0)
			return err
		},
		"append": func(f *os.File) error {
			end, err := os.OpenFile(f.Name(), os.O_WRONLY|os.O_APPEND, 0)
			must(t, err)
			return errors.Join(write(end), end.Close())
		},
	} {
		f, err := os.Create(filepath.Join(here, name))
		must(t, err)
		must(t, errors.Join(lengthen(f), f.Sync()))
		cutter, err := os.OpenFile(filepath.Join(there, name), os.O_RDWR, 0)
		must(t, err)
		must(t, errors.Join(unix.Flock(int(cutter.Fd()), unix.LOCK_EX), cutter.Truncate(short), cutter.Close()))
		must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
		if end, err := f.Seek(0, io.SeekEnd); err != nil || end != short {
			t.Errorf("after %s and a cut, the end is at %d, %v; want %d", name, end, err, short)
		}
		must(t, f.Close())
	}
}

func promiseRemoved(t *testing.T, here, there string) {
	must(t, os.Mkdir(filepath.Join(here, "dir"), 0o755))
	d, err := os.Open(filepath.Join(there, "dir"))
	must(t, err)
	defer d.Close()
	must(t, os.Remove(filepath.Join(here, "dir")))
	fd, err := unix.Openat(int(d.Fd()), "file", unix.O_CREAT|unix.O_WRONLY, 0o644)
	if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
		t.Errorf("a file was made in a directory that another mount has removed: %d, %v", fd, err)
	}
}
