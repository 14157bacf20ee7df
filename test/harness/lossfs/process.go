package lossfs

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// argument makes a test's program the process behind a mount: argument, DIR. In DIR are data, what
// is shown; mnt, where it is shown; trash; guest, see Disk.
const argument = "lossfs-process"

// Main must be the first call in the TestMain of a package that uses Mount. In a process that Mount
// has started, Main does not return.
func Main() {
	if len(os.Args) != 3 || os.Args[1] != argument {
		return
	}
	if err := serveCommands(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "lossfs:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serveCommands mounts, and then does what the lines on stdin say: "fail N", "lose SEED", "clone
// POWER SEED FROM TO", "lie PATH", "fill NAME PERCENT". Without more of them it waits until nobody
// uses the mount any more, so that programs that outlive the test can be ended in peace, and
// removes everything.
func serveCommands(dir string) error {
	signal.Ignore(os.Interrupt) // of a terminal: meant for the test
	j, err := newJournal(filepath.Join(dir, "trash"))
	if err != nil {
		return err
	}
	mnt := filepath.Join(dir, "mnt")
	server, err := mountFS(filepath.Join(dir, "data"), mnt, j)
	if err != nil {
		return err
	}
	fmt.Println("ready")
	go func() {
		<-j.failed
		fmt.Println("failed")
	}()
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var n int
		var seed uint64
		var power bool
		var from, to string
		if _, err := fmt.Sscanf(lines.Text(), "fail %d", &n); err == nil {
			j.mu.Lock()
			j.left = n
			j.mu.Unlock()
			fmt.Println("done")
		} else if _, err := fmt.Sscanf(lines.Text(), "lose %d", &seed); err == nil {
			close(j.released)
			if err := unix.Unmount(mnt, unix.MNT_DETACH); err != nil {
				return fmt.Errorf("unmount: %w", err)
			}
			server.Wait() // until the last who had something open has gone
			return j.loseUnsynced(seed)
		} else if _, err := fmt.Sscanf(lines.Text(), "clone %t %d %s %s", &power, &seed, &from, &to); err == nil {
			if err := j.clone(filepath.Join(dir, "data", from), filepath.Join(dir, "data", to), power,
				seed); err != nil {
				return fmt.Errorf("clone: %w", err)
			}
			fmt.Println("done")
		} else if _, err := fmt.Sscanf(lines.Text(), "lie %s", &from); err == nil {
			j.mu.Lock()
			j.lying = filepath.Join(dir, "data", from)
			j.mu.Unlock()
			fmt.Println("done")
		} else if _, err := fmt.Sscanf(lines.Text(), "fill %s %d", &from, &n); err == nil {
			j.mu.Lock()
			j.filled[from] = uint64(n)
			j.mu.Unlock()
			fmt.Println("done")
		}
	}
	close(j.released)
	_ = unix.Unmount(filepath.Join(dir, "guest"), unix.MNT_DETACH) // mostly there is none
	for err = unix.Unmount(mnt, 0); errors.Is(err, unix.EBUSY); err = unix.Unmount(mnt, 0) {
		time.Sleep(50 * time.Millisecond)
	}
	return errors.Join(err, os.RemoveAll(dir))
}

func mountFS(data, mnt string, j *journal) (*fuse.Server, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(data, &st); err != nil {
		return nil, err
	}
	hour := time.Hour // nobody else changes anything
	root := &node{&fs.LoopbackNode{RootData: &fs.LoopbackRoot{Path: data, Dev: uint64(st.Dev)}}, j}
	return fs.Mount(mnt, root, &fs.Options{EntryTimeout: &hour, AttrTimeout: &hour, NegativeTimeout: &hour,
		MountOptions: fuse.MountOptions{
			Name: "lossfs", FsName: "lossfs", DirectMountStrict: true, MaxWrite: 1 << 20, DisableXAttrs: true,
			MaxBackground: 64, DisableSplice: true}})
}

// Disk is a mounted lossfs.
type Disk struct {
	Dir string // mount point
	// Guest is an empty directory at which a program on the disk may mount something. It is
	// unmounted with the disk, also if the test has been killed.
	Guest string

	t       testing.TB
	own     string
	process *exec.Cmd
	stdin   *os.File
	done    chan struct{} // says that what it was told is in force
	failed  chan struct{} // closed when the power has failed
	ended   chan struct{} // closed when all that the process said has been read
}

// Mount makes an empty disk that is removed with the test. It needs root and /dev/fuse.
func Mount(t testing.TB) *Disk {
	t.Helper()
	own, err := os.MkdirTemp("", "lcfs-lossfs-")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"data", "mnt", "guest"} {
		if err := os.Mkdir(filepath.Join(own, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	d := &Disk{Dir: filepath.Join(own, "mnt"), Guest: filepath.Join(own, "guest"), t: t, own: own}
	d.start()
	t.Cleanup(func() {
		if err := errors.Join(d.stdin.Close(), d.awaitAnswer()); err != nil {
			t.Errorf("lossfs ended with %v", err)
		}
	})
	return d
}

func (d *Disk) start() {
	d.t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		d.t.Fatal(err)
	}
	defer r.Close()
	d.process = exec.Command(os.Args[0], argument, d.own)
	d.process.Stdin, d.process.Stderr, d.stdin = r, os.Stderr, w
	d.process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	out, err := d.process.StdoutPipe()
	if err == nil {
		err = d.process.Start()
	}
	if err != nil {
		d.t.Fatal(err)
	}
	ready, done, failed, ended := make(chan struct{}), make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	d.done, d.failed, d.ended = done, failed, ended
	go func() {
		defer close(ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			switch lines.Text() {
			case "ready":
				close(ready)
			case "done":
				done <- struct{}{}
			case "failed":
				close(failed)
			}
		}
	}()
	select {
	case <-ready:
	case <-ended:
		d.t.Fatalf("lossfs could not mount: %v", d.process.Wait())
	}
}

// FailAfter makes the power fail at the n-th change of the disk from now, counted from 1. A sync
// counts as a change. That change and all later changes neither take effect nor return. The channel
// is closed when the power has failed.
func (d *Disk) FailAfter(n int) <-chan struct{} {
	d.t.Helper()
	d.sendAndWait("fail %d\n", n)
	return d.failed
}

// Lose undoes the unsynced changes: all of them with seed 0, otherwise a part. All processes that
// use the disk must have been killed. Afterwards the disk works again.
func (d *Disk) Lose(seed uint64) {
	d.t.Helper()
	d.sendCommand("lose %d\n", seed)
	if err := errors.Join(d.awaitAnswer(), d.stdin.Close()); err != nil {
		d.t.Fatalf("lossfs ended with %v", err)
	}
	d.start()
}

func (d *Disk) awaitAnswer() error {
	<-d.ended // or Wait would take the rest away
	return d.process.Wait()
}

// Clone copies the current content of the directory from to the new directory to, both relative to
// Dir. With power, unsynced changes stay unsynced in the copy. Without power, the copy loses them
// as in Lose. Programs that use from notice nothing.
func (d *Disk) Clone(from, to string, power bool, seed uint64) {
	d.t.Helper()
	d.sendAndWait("clone %t %d %s %s\n", power, seed, from, to)
}

// Lie makes syncs do nothing, from now on, for all files whose path relative to Dir begins with
// path.
func (d *Disk) Lie(path string) {
	d.t.Helper()
	d.sendAndWait("lie %s\n", path)
}

// Fill makes each directory with this name seem to be a disk of 100 GiB with so many percent in
// use, whatever it holds, until Lose.
func (d *Disk) Fill(name string, percent int) {
	d.t.Helper()
	d.sendAndWait("fill %s %d\n", name, percent)
}

// sendAndWait tells the process something and waits until it is so.
func (d *Disk) sendAndWait(format string, args ...any) {
	d.t.Helper()
	d.sendCommand(format, args...)
	select {
	case <-d.done:
	case <-d.ended:
		d.t.Fatal("lossfs has ended")
	}
}

func (d *Disk) sendCommand(format string, args ...any) {
	d.t.Helper()
	if _, err := fmt.Fprintf(d.stdin, format, args...); err != nil {
		d.t.Fatal(err)
	}
}
