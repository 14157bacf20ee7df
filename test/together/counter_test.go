package together

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// counterVariable makes the test's program a counter. It holds the name of a method.
const counterVariable = "LCFS_TEST_COUNTER"

// A step of a counter has three phases. The counter reads a line before each, and prints a line
// after it. It ends at its first error.
const (
	phaseRead  = iota // lock, and print the count
	phaseWrite        // write the next number
	phaseSync         // sync, and unlock
)

// methods are the ways to count. "beside" locks a file of its own, and "mapped" stores through a
// mapping. The script and SQLite are real programs; runCounter does the rest.
var methods = []string{"flock", "flock-beside", "fcntl", "fcntl-beside", "fcntl-mapped", "script", "sqlite"}

const counterScript = `cd "$0"
while read -r _; do
	flock lock sh -ec 'n=$(cat count); echo $n; read -r _
		echo $((n + 1)) >new; sync new; mv new count; echo; read -r _
		sync .'
	echo
done`

// counterSQL has the phases of SQLite. Only "extra" syncs the removal of the journal.
var counterSQL = [...]string{
	phaseRead:  "pragma synchronous=extra; begin immediate; select n from t;",
	phaseWrite: "update t set n = n + 1; select '';",
	phaseSync:  "commit; select '';",
}

// createCount makes the files of a method in a new directory, with the count 0.
func createCount(dir, method string) error {
	path := filepath.Join(dir, "count")
	if err := errors.Join(os.Mkdir(dir, 0o755), writeSynced(filepath.Join(dir, "lock"), nil)); err != nil {
		return err
	}
	switch method {
	case "script":
		return writeSynced(path, []byte("0\n"))
	case "sqlite":
		return exec.Command("sqlite3", path, "pragma synchronous=extra; create table t as select 0 as n").Run()
	}
	return writeSynced(path, make([]byte, 8))
}

// A counter is a process that counts in a directory of one mount.
type counter struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	said   bytes.Buffer
	lines  [phaseSync + 1]string // the input of each phase
	cancel func()
}

func startCounter(dir, method string) (*counter, error) {
	ctx, cancel := context.WithCancel(context.Background())
	c := &counter{cancel: cancel}
	switch method {
	case "script":
		c.cmd = exec.CommandContext(ctx, "sh", "-ec", counterScript, dir)
	case "sqlite":
		wait := fmt.Sprint(".timeout ", hangsAfter.Milliseconds())
		c.cmd, c.lines = exec.CommandContext(ctx, "sqlite3", "-bail", "-cmd", wait, dir+"/count"), counterSQL
	default:
		c.cmd = exec.CommandContext(ctx, os.Args[0], dir)
		c.cmd.Env = append(os.Environ(), counterVariable+"="+method, "GODEBUG=asyncpreemptoff=1")
	}
	in, inErr := c.cmd.StdinPipe()
	out, outErr := c.cmd.StdoutPipe()
	c.in, c.out, c.cmd.Stderr = in, bufio.NewReader(out), &c.said
	return c, errors.Join(inErr, outErr, c.cmd.Start())
}

var errHangs = errors.New("the counter hangs")

// runPhase returns the number that the counter prints, if any. After an error, the counter has
// ended or hangs.
func (c *counter) runPhase(phase int) (int, error) {
	answer := make(chan string, 1)
	go func() {
		_, _ = fmt.Fprintln(c.in, c.lines[phase]) // a counter that has ended gives no answer
		line, _ := c.out.ReadString('\n')
		answer <- line
	}()
	select {
	case line := <-answer:
		if line == "" {
			return 0, c.end()
		}
		number, _ := strconv.Atoi(strings.TrimSpace(line)) // a damaged count is 0, and so too low
		return number, nil
	case <-time.After(hangsAfter):
		c.cancel()
		return 0, fmt.Errorf("%w in phase %d", errHangs, phase)
	}
}

// end waits for the end of the counter, and returns its last words as an error.
func (c *counter) end() error {
	defer c.cancel()
	_ = c.in.Close() // it may have ended
	ended := c.cmd.Wait()
	said, _, _ := strings.Cut(c.said.String(), "\n")
	return fmt.Errorf("%s (%v)", said, ended)
}

// runCounter is the counter's process. It keeps its files open between the steps.
func runCounter(dir, method string) error {
	count, countErr := os.OpenFile(dir+"/count", os.O_RDWR, 0)
	lock, lockErr := count, error(nil)
	if strings.HasSuffix(method, "-beside") {
		lock, lockErr = os.OpenFile(dir+"/lock", os.O_RDWR, 0)
	}
	if err := errors.Join(countErr, lockErr); err != nil {
		return err
	}
	setLock := func(how int, kind int16) error {
		if strings.HasPrefix(method, "flock") {
			return os.NewSyscallError("flock", unix.Flock(int(lock.Fd()), how))
		}
		return os.NewSyscallError("fcntl", unix.FcntlFlock(lock.Fd(), unix.F_SETLKW, &unix.Flock_t{Type: kind}))
	}
	content := make([]byte, 8)
	read := func() error { _, err := count.ReadAt(content, 0); return err }
	write := func() error { _, err := count.WriteAt(content, 0); return err }
	sync := count.Sync
	if strings.HasSuffix(method, "-mapped") {
		page, err := unix.Mmap(int(count.Fd()), 0, len(content), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		read = func() error { copy(content, page); return nil }
		write = func() error { copy(page, content); return nil }
		sync = func() error { return os.NewSyscallError("msync", unix.Msync(page, unix.MS_SYNC)) }
	}
	increase := func() error {
		binary.BigEndian.PutUint64(content, binary.BigEndian.Uint64(content)+1)
		return write()
	}
	phases := [...][]func() error{
		phaseRead:  {func() error { return setLock(unix.LOCK_EX, unix.F_WRLCK) }, read},
		phaseWrite: {increase},
		phaseSync:  {sync, func() error { return setLock(unix.LOCK_UN, unix.F_UNLCK) }},
	}
	in := bufio.NewScanner(os.Stdin)
	for i := 0; in.Scan(); i++ {
		for _, call := range phases[i%len(phases)] {
			if err := call(); err != nil {
				return err
			}
		}
		fmt.Println(binary.BigEndian.Uint64(content))
	}
	return nil
}
