package fusefs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
)

// TestOwnerHas looks at a descriptor of a file, and of one that has the same number on another
// filesystem.
func TestOwnerHas(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	path := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	for dev, want := range map[string]bool{device(f.Name()): true, "0:0": false} {
		if isFile(path, lcfs.Ino(st.Ino), dev) != want {
			t.Errorf("the file of device %s is open: %v, want %v", dev, !want, want)
		}
	}
}

// TestSight: a program in another namespace has no number, and nobody can look at it. Root in a
// container can look at its own programs only.
func TestSight(t *testing.T) {
	const contained = "LCFS_TEST_CONTAINED"
	if os.Getenv(contained) != "" {
		if s := newSight(); s.of(1000, 1) {
			t.Errorf("root without CAP_SYS_PTRACE can look at programs of others: %+v", s)
		}
		return
	}
	if s := (sight{all: true}); s.of(1000, 0) || !s.of(1000, 1) {
		t.Errorf("can look at programs without a number: %v, with one: %v", s.of(1000, 0), s.of(1000, 1))
	}
	if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
		t.Skip("no namespace can be made: ", err)
	}
	cmd := exec.Command("setpriv", "--inh-caps=-sys_ptrace", "--bounding-set=-sys_ptrace", "unshare", "--pid", "--fork",
		"--mount-proc",
		os.Args[0], "-test.run=^TestSight$")
	cmd.Env = append(os.Environ(), contained+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// openTwice returns a table of owners with one owner: this process, which has a file open twice.
// The first descriptor is closed.
func openTwice(t *testing.T, drop func(context.Context, lcfs.Ino, uint64) error) (*owners, lcfs.Ino) {
	name := t.TempDir() + "/file"
	var files descriptors
	for i := range 2 {
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		files.numbers = append(files.numbers, uint32(f.Fd()))
		if t.Cleanup(func() { f.Close() }); i == 0 {
			defer f.Close()
		}
	}
	var st unix.Stat_t
	if err := unix.Stat(name, &st); err != nil {
		t.Fatal(err)
	}
	files.pid, files.file, files.dev = uint32(os.Getpid()), lcfs.Ino(st.Ino), device(name)
	table := newOwners(newHandles(files.dev, nil), drop)
	o, _ := table.findOrAdd(1, &openFile{File: ops.File{Ino: files.file}}, 1, false)
	table.watch(o, files)
	o.give()
	return table, files.file
}

// TestDropInterrupted makes requests while locks are being released to unreachable masters. A
// request about that file waits until it is interrupted. No other request waits, and neither does
// the check of the next second.
func TestDropInterrupted(t *testing.T) {
	dropping, reachable, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	table, ino := openTwice(t, func(context.Context, lcfs.Ino, uint64) error {
		close(dropping)
		<-reachable
		return nil
	})
	go func() {
		table.checkAll(t.Context())
		close(done)
	}()
	<-dropping
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	table.checkOwner(ctx, ino, 1)
	table.checkOwner(t.Context(), ino+1, 1)
	table.checkProgram(t.Context(), ino, uint32(os.Getppid())) // another program opens the file
	table.handles.add(new(call), ops.File{Ino: ino}, unix.O_WRONLY, false, new(fuse.OpenOut))
	table.handles.remove(1)
	table.checkAll(t.Context())
	close(reachable)
	<-done
	if len(table.of)+len(table.watched) != 0 || table.descriptors.Used()+table.handles.pool.Used() != 0 {
		t.Errorf("the owner is still there: %+v", table)
	}
}

// TestChecksOfCrowdedParty: the owners of a party with very many descriptors take turns.
func TestChecksOfCrowdedParty(t *testing.T) {
	dropped := false
	table, _ := openTwice(t, func(context.Context, lcfs.Ino, uint64) error { dropped = true; return nil })
	table.descriptors.Add(shares.Party{}, 9*checksEach)
	rounds := 0
	for ; !dropped && rounds < 100; rounds++ {
		table.checkAll(t.Context())
	}
	if rounds == 1 || rounds > 10 {
		t.Errorf("the check came in round %d", rounds)
	}
}

// TestFindDescriptors inspects a thread that waits for a lock, in a program with many descriptors
// of the file.
func TestFindDescriptors(t *testing.T) {
	if !newSight().own {
		t.Skip("this process cannot inspect its own threads")
	}
	name := t.TempDir() + "/file"
	var last *os.File
	for range 2 * maxDescriptors {
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		last = f
	}
	holder, err := os.Create(name)
	var st unix.Stat_t
	err = errors.Join(err, unix.Stat(name, &st),
		unix.FcntlFlock(holder.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	if err != nil {
		t.Fatal(err)
	}
	thread, fd := make(chan uint32), last.Fd()
	go func() {
		runtime.LockOSThread()
		thread <- uint32(unix.Gettid())
		for unix.FcntlFlock(fd, unix.F_SETLKW, &unix.Flock_t{Type: unix.F_WRLCK}) == unix.EINTR {
		}
		close(thread)
	}()
	files := descriptors{pid: uint32(os.Getpid()), file: lcfs.Ino(st.Ino), dev: device(name)}
	tid := <-thread
	for used := int64(-1); used != int64(fd); {
		used, _ = findLockCall(tid)
	}
	files.find(t.Context(), tid)
	holder.Close()
	<-thread
	if len(files.numbers) != maxDescriptors || files.numbers[0] != uint32(fd) {
		t.Errorf("found %v, want %d descriptors from %d on", files.numbers, maxDescriptors, fd)
	}
}
