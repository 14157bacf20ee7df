package harness

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// Guard is a process that runs a script to clean up after a test, also if the test's process is
// killed. The guard has its own session, and waits for the end of a pipe that only the test holds.
type Guard struct {
	cmd      *exec.Cmd
	lifeline io.Closer
	// output is a file without a name. With a pipe, a guard that prints after the test's death
	// would die of SIGPIPE.
	output *os.File
}

// StartGuard starts a guard for a script of bash, which finds args in $0, $1 and so on.
func StartGuard(script string, args ...string) (*Guard, error) {
	output, err := os.CreateTemp("", "lcfs-guard-")
	if err != nil {
		return nil, err
	}
	// test/isolate spares a process of this name. Without "exit", bash would turn into the script's
	// last command, and lose the name.
	cmd := exec.Command("bash", append([]string{"-c", "cat >/dev/null\n" + script + "\nexit"}, args...)...)
	cmd.Args[0] = "test-guard"
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	g := &Guard{cmd: cmd, output: output}
	if err = os.Remove(output.Name()); err == nil {
		g.lifeline, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, output.Close())
	}
	return g, nil
}

// CleanUp has the guard run its script, and waits for the end. If the script fails, the error has
// its output.
func (g *Guard) CleanUp() error {
	err := errors.Join(g.lifeline.Close(), g.cmd.Wait())
	if err != nil {
		output, _ := io.ReadAll(io.NewSectionReader(g.output, 0, math.MaxInt64))
		err = fmt.Errorf("%w\n%s", err, output)
	}
	return errors.Join(err, g.output.Close())
}

// RunAtEnd starts a guard whose script runs when the test ends. If the script fails, so does the
// test.
func RunAtEnd(t testing.TB, script string, args ...string) {
	t.Helper()
	g, err := StartGuard(script, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.CleanUp(); err != nil {
			t.Errorf("clean up %s: %v", args, err)
		}
	})
}
