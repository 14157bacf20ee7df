package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// callsDir is the variable with which the test's binary becomes the program of startCalls.
const callsDir = "LCFS_TEST_CALLS_IN"

// startCalls starts a program for the system calls that a shell lacks. A line has calls of the form
// "VERB FILE [TEXT]", with commas between them; see fileCalls. The first call on a file opens it.
// The answer is empty, or has the first error.
func startCalls(t *testing.T, dir string) *Program {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), callsDir+"="+dir, "GODEBUG=asyncpreemptoff=1") // no signal, so no EINTR
	return StartProgram(t, dir, cmd, "")
}

func init() {
	dir := os.Getenv(callsDir)
	if dir == "" {
		return
	}
	if err := os.Chdir(dir); err != nil {
		panic(err)
	}
	files := map[string]*calledFile{}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); fmt.Println("@") {
		if err := runCalls(files, in.Text()); err != nil {
			fmt.Println(err)
		}
	}
	os.Exit(0)
}

// calledFile is an open file of the program of startCalls.
type calledFile struct {
	*os.File
	fd   int
	page []byte // after the call "map"
}

var fileCalls = map[string]func(f *calledFile, text string) error{
	"open":     func(*calledFile, string) error { return nil },
	"flock":    func(f *calledFile, _ string) error { return flockFile(f.File, unix.LOCK_EX) },
	"unflock":  func(f *calledFile, _ string) error { return flockFile(f.File, unix.LOCK_UN) },
	"lock":     func(f *calledFile, _ string) error { return lockRange(f.File, unix.F_SETLKW, unix.F_WRLCK, 0, 1) },
	"unlock":   func(f *calledFile, _ string) error { return lockRange(f.File, unix.F_SETLK, unix.F_UNLCK, 0, 1) },
	"read":     func(f *calledFile, _ string) error { return dropCount(unix.Pread(f.fd, make([]byte, 1), 0)) },
	"write":    func(f *calledFile, text string) error { return dropCount(unix.Pwrite(f.fd, []byte(text), 0)) },
	"sync":     func(f *calledFile, _ string) error { return f.Sync() },
	"truncate": func(f *calledFile, _ string) error { return f.Truncate(0) },
	"zero":     func(f *calledFile, _ string) error { return unix.Fallocate(f.fd, unix.FALLOC_FL_ZERO_RANGE, 0, 4) },
	"chmod":    func(f *calledFile, _ string) error { return f.Chmod(0o600) },
	"rename":   func(f *calledFile, to string) error { return os.Rename(f.Name(), to) },
	"remove":   func(f *calledFile, _ string) error { return os.Remove(f.Name()) },
	"copy": func(f *calledFile, _ string) error {
		return dropCount(unix.CopyFileRange(f.fd, new(int64(2)), f.fd, new(int64), 2, 0))
	},
	"map": func(f *calledFile, _ string) (err error) {
		f.page, err = unix.Mmap(f.fd, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return err
	},
	"store": func(f *calledFile, text string) error { copy(f.page, text); return nil },
	"count": func(f *calledFile, _ string) error { f.page[0]++; return nil },
	"msync": func(f *calledFile, _ string) error { return unix.Msync(f.page, unix.MS_SYNC) },
}

func dropCount(_ int, err error) error { return err }

func runCalls(files map[string]*calledFile, line string) (err error) {
	debug.SetPanicOnFault(true)
	defer func() {
		if fault := recover(); fault != nil { // SIGBUS is the EIO of a mapping
			err = errors.Join(fmt.Errorf("%v", fault), unix.EIO)
		}
	}()
	for call := range strings.SplitSeq(line, ", ") {
		verb, rest, _ := strings.Cut(call, " ")
		name, text, _ := strings.Cut(rest, " ")
		do := fileCalls[verb]
		if do == nil {
			return errors.New("unknown call " + verb)
		}
		if files[name] == nil {
			f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666)
			if err != nil {
				return err
			}
			files[name] = &calledFile{File: f, fd: int(f.Fd())}
		}
		if err := do(files[name], text); err != nil {
			return fmt.Errorf("%s: %w", call, err)
		}
	}
	return nil
}
