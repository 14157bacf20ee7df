package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Program is a process that runs lines for a test, and keeps its files and locks between them. A
// test's own process must lose no lock, because that stops all its children, too.
type Program struct {
	t       testing.TB
	name    string
	cmd     *exec.Cmd
	ending  string // of each line
	last    string // the last line sent
	in      io.WriteCloser
	out     *os.File
	answers *bufio.Reader
}

// StartProgram starts a program that ends with the test. Each line gets the ending, after which the
// program must print @. Failures of the test begin with name.
func StartProgram(t testing.TB, name string, cmd *exec.Cmd, ending string) *Program {
	t.Helper()
	out, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr, cmd.Env = w, w, append(cmd.Environ(), "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	p := &Program{t: t, name: name, cmd: cmd, ending: ending, in: in, out: out, answers: bufio.NewReader(out)}
	t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-p.PID(), syscall.SIGKILL)
			p.End()
		}
	})
	return p
}

// StartShell starts sh in a directory, behind a command such as setpriv if there is one.
func StartShell(t testing.TB, dir string, behind ...string) *Program {
	t.Helper()
	args := slices.Concat(behind, []string{"sh"})
	p := StartProgram(t, dir, exec.Command(args[0], args[1:]...), "; echo @")
	p.Expect("cd '"+dir+"'", "")
	return p
}

// PID returns the id of the process.
func (p *Program) PID() int { return p.cmd.Process.Pid }

// Send is like Ask, but does not wait.
func (p *Program) Send(line string) {
	p.last = line
	_, _ = fmt.Fprintln(p.in, line+p.ending) // Answer reports a program that has ended
}

// Answer waits until the program has run a line, and returns its output and its errors. If the
// program ends first, the answer says how.
func (p *Program) Answer() string {
	p.t.Helper()
	_ = p.out.SetReadDeadline(time.Now().Add(patience)) // a pipe has deadlines
	answer, err := p.answers.ReadString('@')
	if err == io.EOF {
		p.End()
		answer += p.cmd.ProcessState.String()
	} else if err != nil {
		p.t.Fatalf("%s: %s: %v, after %q", p.name, p.last, err, answer)
	}
	return strings.TrimSpace(strings.TrimSuffix(answer, "@"))
}

// Ask runs a line, and returns its Answer.
func (p *Program) Ask(line string) string {
	p.t.Helper()
	p.Send(line)
	return p.Answer()
}

// Expect runs a line, whose answer must be want.
func (p *Program) Expect(line, want string) {
	p.t.Helper()
	if got := p.Ask(line); got != want {
		p.t.Errorf("%s: %s: %q, want %q", p.name, line, got, want)
	}
}

// ExpectEIO runs a line, whose answer must name the error EIO.
func (p *Program) ExpectEIO(line string) {
	p.t.Helper()
	p.Send(line)
	p.AwaitEIO()
}

// AwaitEIO is like ExpectEIO for a line that was sent before, and returns the answer.
func (p *Program) AwaitEIO() string {
	p.t.Helper()
	got := p.Answer()
	if !strings.Contains(strings.ToLower(got), syscall.EIO.Error()) {
		p.t.Errorf("%s: %s: %q, want EIO", p.name, p.last, got)
	}
	return got
}

// End closes the program's input, and waits for its end.
func (p *Program) End() {
	_ = p.in.Close()
	_ = p.cmd.Wait() // the status only repeats the last answer
	_ = p.out.Close()
}
