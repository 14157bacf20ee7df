package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// timedCall is a system call and its duration.
type timedCall struct {
	took time.Duration
	name string
}

func (c timedCall) String() string { return fmt.Sprintf("%.3fs %s", c.took.Seconds(), c.name) }

func longerCall(a, b timedCall) timedCall {
	if b.took > a.took {
		return b
	}
	return a
}

// worker is the state that all jobs share. Its methods end the process at the first error.
type worker struct {
	*rand.Rand
	name    string
	source  *rand.ChaCha8
	longest timedCall // of this round
	recent  []string  // the last calls, for the report of a failure
}

func newWorker(name string) *worker {
	var key [32]byte
	copy(key[:], fmt.Sprint(*seed, name))
	source := rand.NewChaCha8(key)
	unix.Umask(0)
	return &worker{Rand: rand.New(source), name: name, source: source}
}

// numberInName returns the digit at the end of a name such as append-1.
func (w *worker) numberInName() int { return int(w.name[len(w.name)-1] - '0') }

// enterDir makes a directory below DIR the working directory. With far, the path leads through the
// second mount, if there is one.
func (w *worker) enterDir(name string, far bool) {
	dir := filepath.Join(flags.Arg(1), name)
	if far {
		dir = filepath.Join(cmp.Or(*other, flags.Arg(1)), name)
	}
	must(os.MkdirAll(dir, 0o755))
	must(os.Chdir(dir))
}

// repeatRounds runs rounds, with a rest after each, until standard input ends. It runs at least
// one.
func (w *worker) repeatRounds(rest time.Duration, round func(n int)) (rounds int) {
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	w.reportRound()
	for {
		round(rounds)
		rounds++
		w.reportRound()
		select {
		case <-ended:
			return rounds
		case <-time.After(max(rest, *idle)):
		}
	}
}

func (w *worker) reportRound() {
	fmt.Println(int64(w.longest.took), cmp.Or(w.longest.name, "nothing"))
	w.longest = timedCall{}
}

func (w *worker) fail(format string, args ...any) {
	exitWithError("%s\nthe last calls:\n\t%s", fmt.Sprintf(format, args...), strings.Join(w.recent, "\n\t"))
}

// timeCall times a system call. The first word of what is the call's name.
func (w *worker) timeCall(what string, do func() error) error {
	began := time.Now()
	err := do()
	call := timedCall{time.Since(began), strings.Fields(what)[0]}
	w.longest = longerCall(w.longest, call)
	w.recent = append(w.recent[max(0, len(w.recent)-40):],
		fmt.Sprint(began.Format("15:04:05.000 "), what, " ", call.took.Round(time.Millisecond)))
	return err
}

// mustCall is timeCall for a call that must succeed.
func (w *worker) mustCall(what string, do func() error) {
	if err := w.timeCall(what, do); err != nil {
		w.fail("%s: %v", what, err)
	}
}

func (w *worker) open(path string, how int) (fd int) {
	w.mustCall(fmt.Sprintf("open %s %#o", path, how), func() (err error) {
		fd, err = unix.Open(path, how|unix.O_CLOEXEC, 0o644)
		return err
	})
	return fd
}

func (w *worker) create(path string) int { return w.open(path, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL) }
func (w *worker) close(fd int) {
	w.mustCall(fmt.Sprint("close ", fd), func() error { return unix.Close(fd) })
}
func (w *worker) sync(fd int) {
	w.mustCall(fmt.Sprint("fsync ", fd), func() error { return unix.Fsync(fd) })
}
func (w *worker) unlink(path string) {
	w.mustCall("unlink "+path, func() error { return unix.Unlink(path) })
}

func (w *worker) write(fd int, b []byte, at int64) {
	w.mustCall(fmt.Sprintf("pwrite %d: %d at %d", fd, len(b), at), func() error {
		n, err := unix.Pwrite(fd, b, at)
		if err == nil && n != len(b) {
			return io.ErrShortWrite
		}
		return err
	})
}

// readUncached returns up to n bytes. It first drops the kernel's pages, so the mount has to
// answer.
func (w *worker) readUncached(fd int, at int64, n int) []byte {
	b := make([]byte, n)
	w.mustCall(fmt.Sprintf("pread %d: %d at %d", fd, n, at), func() (err error) {
		if err = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED); err == nil {
			n, err = unix.Pread(fd, b, at)
		}
		return err
	})
	return b[:n]
}

// expectBytes reads a range and compares it.
func (w *worker) expectBytes(what string, fd int, at int64, want []byte) {
	w.compareBytes(what, at, w.readUncached(fd, at, len(want)), want)
}

func (w *worker) compareBytes(what string, at int64, got, want []byte) {
	if len(got) != len(want) {
		w.fail("%s has %d bytes at %d, want %d", what, len(got), at, len(want))
	}
	if string(got) == string(want) {
		return
	}
	first, last := 0, len(want)-1
	for got[first] == want[first] {
		first++
	}
	for got[last] == want[last] {
		last--
	}
	w.fail("%s is wrong from byte %d to %d: %.16x, want %.16x", what, at+int64(first), at+int64(last), got[first:],
		want[first:])
}

// stat asks the mount, not the kernel's cache. An empty path means fd itself.
func (w *worker) stat(fd int, path string) (st unix.Statx_t) {
	w.mustCall(fmt.Sprint("statx ", fd, " ", path), func() error {
		return unix.Statx(fd, path, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW|unix.AT_STATX_FORCE_SYNC,
			unix.STATX_BASIC_STATS, &st)
	})
	return st
}

// readNames returns the next names of an open directory, as many as fit into size bytes.
func (w *worker) readNames(fd, size int) (names []string, more bool) {
	b := make([]byte, size)
	w.mustCall(fmt.Sprint("getdents ", fd), func() (err error) {
		size, err = unix.Getdents(fd, b)
		return err
	})
	_, _, names = unix.ParseDirent(b[:size], -1, nil)
	return names, size > 0
}

func (w *worker) randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = w.source.Read(b) // never fails
	return b
}

// randomLength returns a number from 1 to 1<<bits. Each magnitude is equally likely.
func (w *worker) randomLength(bits int) int { return 1 + w.IntN(1<<w.IntN(bits+1)) }

func checksum(b []byte) uint32 { return crc32.ChecksumIEEE(b) }

func saveState(name string, v any) {
	b, err := json.Marshal(v)
	must(err)
	must(os.WriteFile(filepath.Join(flags.Arg(0), name), b, 0o644))
}

func loadState(name string, v any) {
	b, err := os.ReadFile(filepath.Join(flags.Arg(0), name))
	must(err)
	must(json.Unmarshal(b, v))
}
