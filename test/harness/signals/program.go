package signals

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	ordersVariable = "LCFS_TEST_SIGNALLED"
	user           = 65534
	longestRest    = 200 * time.Millisecond // before a call
)

// orders go from the test to a program.
type orders struct {
	Number     int
	Restart    bool
	Dir, Other string // the shared directory in the program's mount, and in the next one
}

// report is the output of a program that has ended well.
type report struct {
	Lines, Calls int
	Longest      time.Duration // of the calls
}

type program struct {
	orders
	report
	over chan struct{} // the program finishes its round without rests, and ends
}

// Main runs a program and exits, if Start has started this process. Otherwise it returns.
func Main() {
	text := os.Getenv(ordersVariable)
	if text == "" {
		return
	}
	p := &program{over: make(chan struct{})}
	p.must("read the orders", json.Unmarshal([]byte(text), &p.orders))
	if os.Geteuid() == 0 {
		p.must("become a user", errors.Join(syscall.Setgroups(nil), syscall.Setgid(user), syscall.Setuid(user)))
	}
	p.must("receive signals", Receive(p.Restart))
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // any end of the input ends the program
		close(p.over)
	}()
	for round := 1; ; round++ {
		p.runRound(fmt.Sprint("/", p.Number, "-", round))
		select {
		case <-p.over:
			p.must("report", json.NewEncoder(os.Stdout).Encode(p.report))
			os.Exit(0)
		default:
		}
	}
}

// runRound uses names that no other round has, and removes them.
func (p *program) runRound(name string) {
	dir := p.Dir + name
	draft, second, file := dir+".draft", dir+".link", dir+"/file"
	content := bytes.Repeat([]byte(name), 1<<rand.IntN(15)) // a commit carries only few bytes itself

	p.call("mkdir "+dir, func() error { return unix.Mkdir(dir, 0o755) })
	fd := p.open(draft, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	p.write(draft, fd, content)
	p.close(draft, fd)
	p.call("link "+draft, func() error { return unix.Link(draft, second) })
	p.call("rename "+draft, func() error { return unix.Rename(draft, file) })
	p.compare(p.Other+name+"/file", content)
	p.appendLines()
	p.call("unlink "+second, func() error { return unix.Unlink(second) })
	p.call("unlink "+file, func() error { return unix.Unlink(file) })
	p.call("rmdir "+dir, func() error { return unix.Rmdir(dir) })
	p.takeLock()
}

// compare expects a file with two names and this content.
func (p *program) compare(path string, want []byte) {
	var stat unix.Stat_t
	p.call("stat "+path, func() error { return unix.Stat(path, &stat) })
	fd, got, n := p.open(path, unix.O_RDONLY), make([]byte, len(want)+1), 0
	p.call("read "+path, func() (err error) {
		n, err = unix.Read(fd, got)
		return err
	})
	p.close(path, fd)
	if stat.Nlink != 2 || !bytes.Equal(got[:n], want) {
		p.must("compare "+path, fmt.Errorf("it has %d names and %d bytes, want 2 and the %d written ones", stat.Nlink, n, len(want)))
	}
}

func (p *program) appendLines() {
	path := p.Dir + "/" + logName
	fd := p.open(path, unix.O_WRONLY|unix.O_APPEND)
	for range 3 {
		p.Lines++
		p.write(path, fd, []byte(formatLine(p.Number, p.Lines)))
	}
	p.close(path, fd)
}

func formatLine(program, line int) string { return fmt.Sprintln(program, line) }

// takeLock repeats flock after EINTR, which POSIX allows there.
func (p *program) takeLock() {
	path := p.Dir + "/" + lockName
	fd := p.open(path, unix.O_RDONLY)
	p.call("flock "+path, func() error {
		for {
			if err := unix.Flock(fd, unix.LOCK_EX); err != unix.EINTR {
				return err
			}
		}
	})
	p.close(path, fd)
}

func (p *program) open(path string, flags int) (fd int) {
	p.call("open "+path, func() (err error) {
		fd, err = unix.Open(path, flags, 0o644)
		return err
	})
	return fd
}

// write syncs half of the time, so that close also meets unsynced bytes.
func (p *program) write(path string, fd int, data []byte) {
	p.call("write "+path, func() error {
		n, err := unix.Write(fd, data)
		if err == nil && n < len(data) {
			return io.ErrShortWrite
		}
		return err
	})
	if rand.IntN(2) == 0 {
		p.call("fsync "+path, func() error { return unix.Fsync(fd) })
	}
}

func (p *program) close(path string, fd int) {
	p.call("close "+path, func() error { return unix.Close(fd) })
}

// call rests, and then makes a system call that has to succeed.
func (p *program) call(what string, do func() error) {
	select {
	case <-p.over:
	case <-time.After(rand.N(longestRest)):
	}
	began := time.Now()
	err := do()
	took := time.Since(began).Round(time.Millisecond)
	p.must(fmt.Sprint(what, ", after ", took), err)
	p.Calls, p.Longest = p.Calls+1, max(p.Longest, took)
}

func (p *program) must(what string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
		os.Exit(1)
	}
}
