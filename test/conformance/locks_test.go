package conformance

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// asProgram has this process be one that locks a file; see runLockProgram.
const asProgram = "LCFS_TEST_LOCKS"

// how is how files are opened that programs lock.
var how = map[string]int{
	"new": unix.O_WRONLY | unix.O_CREAT, "emptied": unix.O_RDWR | unix.O_CREAT | unix.O_TRUNC,
	"read": unix.O_RDONLY, "exclusive": unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL,
	"exclusive for both": unix.O_RDWR | unix.O_CREAT | unix.O_EXCL,
}

// runLockProgram opens a file, locks it with fcntl, starts another program that inherits the
// descriptor, says so, and does what it is told.
func runLockProgram(task string) error {
	words := strings.Split(task, "|") // what to do, how to open, which lock, path
	fd, err := unix.Open(words[3], how[words[1]]|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	locked := fd
	if strings.HasPrefix(words[0], "close the first") {
		if locked, err = unix.Open(words[3], unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
	}
	command := unix.F_SETLKW
	if words[2] == "of the open file" {
		command = unix.F_OFD_SETLKW
	}
	kind := int16(unix.F_WRLCK)
	if words[1] == "read" {
		kind = unix.F_RDLCK
	}
	if err := unix.FcntlFlock(uintptr(locked), command, &unix.Flock_t{Type: kind}); err != nil {
		return err
	}
	inherited := os.NewFile(uintptr(fd), "")
	defer runtime.KeepAlive(inherited) // else it may be closed early
	heir, err := os.StartProcess("/bin/sleep", []string{"sleep", "60"},
		&os.ProcAttr{Files: []*os.File{nil, nil, nil, inherited}})
	if err != nil {
		return err
	}
	switch words[0] {
	case "close", "close the first":
		err = unix.Close(fd)
	case "close another":
		if fd, err = unix.Open(words[3], unix.O_RDONLY, 0); err == nil {
			err = unix.Close(fd)
		}
	case "close the first, open again": // under the same number
		if err = unix.Close(fd); err == nil {
			_, err = unix.Open(words[3], unix.O_RDONLY, 0)
		}
	case "lock again, close another":
		if err = unix.FcntlFlock(uintptr(locked), command, &unix.Flock_t{Type: unix.F_UNLCK}); err != nil {
			return err
		}
		if fd, err = unix.Open(words[3], unix.O_RDONLY, 0); err == nil {
			err = errors.Join(unix.FcntlFlock(uintptr(locked), command, &unix.Flock_t{Type: kind}), unix.Close(fd))
		}
	}
	fmt.Println(heir.Pid)
	if words[0] != "end" {
		time.Sleep(time.Minute)
	}
	return err
}

// startLockProgram runs program in a process of its own.
func startLockProgram(t *testing.T, task ...string) (p *exec.Cmd, said *bufio.Reader) {
	t.Helper()
	p = exec.Command(os.Args[0])
	p.Env = append(os.Environ(), asProgram+"="+strings.Join(task, "|"))
	p.Stderr, p.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	out, err := p.StdoutPipe()
	must(t, err)
	must(t, p.Start())
	group := p.Process.Pid
	t.Cleanup(func() {
		_ = syscall.Kill(-group, syscall.SIGKILL) // also the program's heir
		_ = p.Wait()
	})
	return p, bufio.NewReader(out)
}

// TestLockEnds holds that a lock of fcntl ends when its program ends, or closes any descriptor
// of the file, though another program has inherited the descriptor; and that one of the open
// file (F_OFD_SETLK) does not.
func TestLockEnds(t *testing.T) {
	dir := newCheckDir(t)
	for opened := range how {
		for _, c := range []struct {
			do, lock string
			stays    bool
		}{{"end", "", false}, {"close", "", false}, {"close another", "", false}, {"close the first", "", false},
			{"close the first, open again", "", false},
			{"lock again, close another", "", false}, {"end", "of the open file", true}} {
			path := filepath.Join(dir, "file")
			if opened == "read" {
				must(t, os.WriteFile(path, nil, 0o644))
			}
			p, said := startLockProgram(t, c.do, opened, c.lock, path)
			var heir int
			_, err := fmt.Fscan(said, &heir)
			must(t, err)
			if c.do == "end" {
				must(t, p.Wait())
			}
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			must(t, err)
			err = unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
			if c.stays != errors.Is(err, unix.EAGAIN) || !c.stays && err != nil {
				t.Errorf("%s file, %s: lock %s: %v", opened, c.do, c.lock, err)
			}
			must(t, syscall.Kill(heir, syscall.SIGKILL))
			must(t, errors.Join(f.Close(), os.Remove(path)))
		}
	}
}

// TestLockOutlivesOldHandle: a program has locked a file and closed it, while a child keeps that
// descriptor. The end of the child must not release the lock that the program has taken since.
func TestLockOutlivesOldHandle(t *testing.T) {
	path := filepath.Join(newCheckDir(t), "file")
	must(t, os.WriteFile(path, nil, 0o644))
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	first, second, witness := open(), open(), open()
	must(t, unix.FcntlFlock(first.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	must(t, unix.Flock(int(first.Fd()), unix.LOCK_EX))
	child := exec.Command("sleep", "60")
	child.ExtraFiles = []*os.File{first}
	must(t, child.Start())
	must(t, first.Close())
	must(t, unix.FcntlFlock(second.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	must(t, child.Process.Kill())
	_ = child.Wait()
	must(t, unix.Flock(int(witness.Fd()), unix.LOCK_EX)) // waits for the RELEASE of the first handle
	other := unix.Flock_t{Type: unix.F_WRLCK}
	if must(t, unix.FcntlFlock(witness.Fd(), unix.F_OFD_GETLK, &other)); other.Type != unix.F_WRLCK {
		t.Error("the lock has gone")
	}
}

// TestLockEndsWithCopy closes a copy of a descriptor, made after the lock. That ends the lock, too,
// also where the file was opened to read only, as the files of programs that lock often are.
func TestLockEndsWithCopy(t *testing.T) {
	f := createFile(t, "file")
	for _, kind := range []int16{unix.F_WRLCK, unix.F_UNLCK} {
		must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: kind}))
	}
	reader, err := os.Open(f.Name())
	must(t, err)
	defer reader.Close()
	must(t, unix.FcntlFlock(reader.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
	other := unix.Flock_t{Type: unix.F_WRLCK} // of the open file, so our own lock is in its way
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &other))
	if other.Type != unix.F_RDLCK {
		t.Errorf("a lock is not seen: %+v", other)
	}
	duplicate, err := unix.Dup(int(reader.Fd()))
	must(t, err)
	must(t, unix.Close(duplicate))
	other = unix.Flock_t{Type: unix.F_WRLCK}
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &other))
	if other.Type != unix.F_UNLCK {
		t.Errorf("a lock is still there after the program has closed a copy of its descriptor: %+v", other)
	}
}

// TestOwnLock asks with F_UNLCK for the locks of an open file itself, as Linux allows since 6.6.
func TestOwnLock(t *testing.T) {
	f := createFile(t, "file")
	other, err := os.Open(f.Name())
	must(t, err)
	defer other.Close()
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 5, Len: 10}))
	own, none := unix.Flock_t{Type: unix.F_UNLCK, Start: 7}, unix.Flock_t{Type: unix.F_UNLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &own); errors.Is(err, unix.EINVAL) {
		t.Skip("this kernel does not take F_UNLCK")
	}
	must(t, unix.FcntlFlock(other.Fd(), unix.F_OFD_GETLK, &none))
	if own.Type != unix.F_WRLCK || own.Start != 5 || own.Len != 10 || none.Type != unix.F_UNLCK {
		t.Errorf("the file with the lock finds %+v, and the other one %+v", own, none)
	}
}

// TestKilledWaiter kills a program that waits for a lock. It never gets it.
func TestKilledWaiter(t *testing.T) {
	f := createFile(t, "file")
	must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	p, _ := startLockProgram(t, "end", "new", "", f.Name())
	waits := func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/syscall", p.Process.Pid))
		return slices.ContainsFunc(threads, func(thread string) bool {
			call, _ := os.ReadFile(thread)
			return strings.HasPrefix(string(call), fmt.Sprint(unix.SYS_FCNTL, " "))
		})
	}
	for end := time.Now().Add(time.Minute); !waits(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the program does not wait for its lock")
		}
	}
	must(t, p.Process.Kill())
	_ = p.Wait()
	must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
	other, _ := startLockProgram(t, "end", "new", "", f.Name())
	must(t, other.Wait())
}

// TestInheritedFlock locks a new file as scripts do, with a program that inherits the descriptor
// and ends: exec 9>FILE; flock -n 9.
func TestInheritedFlock(t *testing.T) {
	path := filepath.Join(newCheckDir(t), "file")
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	defer f.Close()
	flock := exec.Command("flock", "-n", "3")
	flock.ExtraFiles = []*os.File{f}
	must(t, flock.Run())
	other, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer other.Close()
	wantErr(t, "flock of a file that a script has locked", unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB),
		unix.EAGAIN)
}

// TestLockAfterClose asks for a lock as soon as its holder has closed the file, while other
// programs have the filesystem answer several requests at a time. The kernel does not wait for the
// end of a close, but the lock is free.
func TestLockAfterClose(t *testing.T) {
	path := filepath.Join(newCheckDir(t), "file")
	must(t, os.WriteFile(path, []byte("task"), 0o644))
	done := make(chan struct{})
	var others sync.WaitGroup
	for range 4 {
		others.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
					_, _ = os.ReadDir(filepath.Dir(path))
				}
			}
		})
	}
	defer others.Wait()
	defer close(done)
	for i := range 200 {
		f, err := os.OpenFile(path, []int{os.O_RDWR, os.O_RDONLY}[i%2], 0)
		must(t, err)
		if i%4 < 2 {
			err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		} else {
			kind := []int16{unix.F_WRLCK, unix.F_RDLCK}[i%2]
			err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind})
		}
		if err != nil {
			t.Fatalf("lock %d after the close of the file: %v", i, err)
		}
		if i%3 == 0 {
			_, err = f.Read(make([]byte, 4))
			must(t, err)
		}
		must(t, f.Close())
		g, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		seen := unix.Flock_t{Type: unix.F_WRLCK}
		must(t, unix.FcntlFlock(g.Fd(), unix.F_OFD_GETLK, &seen))
		if seen.Type != unix.F_UNLCK {
			t.Fatalf("lock %d is there after the close of the file", i)
		}
		must(t, g.Close())
	}
}
