package together

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness"
	"lcfs/test/harness/line"
	"lcfs/test/harness/signals"
)

// The programs make their system calls in a child process. The test's process starts commands all
// the time, and each of these would inherit and close the open files, which flushes their bytes.
// The child gets signals all the time; the variable says whether their handler has SA_RESTART.
const callsVariable = "LCFS_TEST_CALLS"

// hangsAfter is far longer than any call or command takes, also on a busy machine.
const hangsAfter = 3 * time.Minute

func TestMain(m *testing.M) {
	signals.Main()
	if method := os.Getenv(counterVariable); method != "" {
		if err := runCounter(os.Args[1], method); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if restart := os.Getenv(callsVariable); restart != "" {
		server := rpc.NewServer()
		if err := errors.Join(server.Register(&Calls{}), signals.Receive(restart == "true")); err != nil {
			panic(err)
		}
		server.ServeConn(pipes{os.Stdin, os.Stdout})
		return
	}
	if why := line.Unavailable(); why != "" {
		fmt.Println("skipped:", why)
		return
	}
	var err error
	if site, err = line.IsolateProcess("10.88.0.1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

type pipes struct {
	io.ReadCloser
	out io.WriteCloser
}

func (p pipes) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p pipes) Close() error                { return errors.Join(p.out.Close(), p.ReadCloser.Close()) }

// startCalls starts the child, which ends with the test or its process. Call it before the cluster
// starts: a call that hangs ends only with its mount.
func startCalls(t *testing.T) *rpc.Client {
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), fmt.Sprint(callsVariable, "=", harness.Seed(t)%2 == 0)), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = in.Close(), cmd.Wait() }) // the calls have reported their errors
	return rpc.NewClient(pipes{out, in})
}

// call has the child run a method of Calls. Only Read, ReadKept and Claim give a sum.
func (r *rig) call(method string, args Args) (Sum, error) {
	select {
	case done := <-r.calls.Go("Calls."+method, args, new(Sum), nil).Done:
		return *done.Reply.(*Sum), done.Error
	case <-time.After(hangsAfter):
		return "", fmt.Errorf("%s of %s hangs", method, args.Path)
	}
}

func (r *rig) mustCall(method string, args Args) {
	_, err := r.call(method, args)
	r.Must(err)
}

// Args has the arguments of all methods of Calls.
type Args struct {
	Path, To string
	Offset   int
	Data     []byte
	Flags    int // of open, for Open and Save
}

// Sum is the SHA-256 of a file, as in cluster.Manifest.
type Sum string

func sumOf(content []byte) Sum { return Sum(fmt.Sprintf("%x", sha256.Sum256(content))) }

// Calls is the child's service.
type Calls struct {
	open sync.Map // *os.File by path
}

// Write writes to a file, which may be new, and keeps it open.
func (c *Calls) Write(a Args, _ *Sum) error {
	f, err := os.OpenFile(a.Path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	c.open.Store(a.Path, f)
	_, err = f.WriteAt(a.Data, int64(a.Offset))
	return err
}

// Sync syncs and closes the file that Write has kept open.
func (c *Calls) Sync(a Args, _ *Sum) error {
	f := c.takeKept(a.Path)
	return errors.Join(f.Sync(), f.Close())
}

func (c *Calls) takeKept(path string) *os.File {
	kept, _ := c.open.LoadAndDelete(path)
	return kept.(*os.File)
}

// Open opens a file, and keeps it open.
func (c *Calls) Open(a Args, _ *Sum) error {
	f, err := os.OpenFile(a.Path, a.Flags, 0o644)
	if err == nil {
		c.open.Store(a.Path, f)
	}
	return err
}

// WriteKept writes to the file that Open has kept open.
func (c *Calls) WriteKept(a Args, _ *Sum) error {
	kept, _ := c.open.Load(a.Path)
	_, err := kept.(*os.File).Write(a.Data)
	return err
}

// ReadKept reads and closes the file that Open has kept open.
func (c *Calls) ReadKept(a Args, sum *Sum) error {
	f := c.takeKept(a.Path)
	content, err := io.ReadAll(f)
	*sum = sumOf(content)
	return errors.Join(err, f.Close())
}

// Close closes the file that Open has kept open, without a sync.
func (c *Calls) Close(a Args, _ *Sum) error { return c.takeKept(a.Path).Close() }

// Claim creates a file with O_EXCL, and gives the sum of its bytes. It gives none if the name is
// taken.
func (c *Calls) Claim(a Args, sum *Sum) error {
	a.Flags = os.O_CREATE | os.O_EXCL
	err := c.Save(a, nil)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	*sum = sumOf(a.Data)
	return err
}

// Append adds to the end of a file, which may be new.
func (*Calls) Append(a Args, _ *Sum) error {
	f, err := os.OpenFile(a.Path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(a.Data)
	return errors.Join(err, f.Close())
}

// Save writes to a file, and closes it without a sync.
func (*Calls) Save(a Args, _ *Sum) error {
	f, err := os.OpenFile(a.Path, os.O_WRONLY|a.Flags, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(a.Data, int64(a.Offset))
	return errors.Join(err, f.Close())
}

// Store writes through a mapping of a file, which may be new. Like a linker, it closes the file
// first, and so gets no error from the stores.
func (*Calls) Store(a Args, _ *Sum) error {
	f, err := os.OpenFile(a.Path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	end := a.Offset + len(a.Data)
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size < int64(end) {
		err = f.Truncate(int64(end))
	}
	pages, mapErr := syscall.Mmap(int(f.Fd()), 0, end, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err := errors.Join(err, mapErr, f.Close()); err != nil {
		return err
	}
	copy(pages[a.Offset:], a.Data)
	return syscall.Munmap(pages)
}

// Copy makes a file that shares its bytes with another, by copy_file_range.
func (*Calls) Copy(a Args, _ *Sum) error {
	from, err := os.Open(a.Path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(a.To)
	if err != nil {
		return err
	}
	_, err = to.ReadFrom(from)
	return errors.Join(err, to.Close())
}

func (*Calls) Read(a Args, sum *Sum) error {
	content, err := os.ReadFile(a.Path)
	*sum = sumOf(content)
	return err
}

func (*Calls) Truncate(a Args, _ *Sum) error { return os.Truncate(a.Path, int64(a.Offset)) }
func (*Calls) Rename(a Args, _ *Sum) error   { return os.Rename(a.Path, a.To) }
func (*Calls) Remove(a Args, _ *Sum) error   { return os.Remove(a.Path) }
