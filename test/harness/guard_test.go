package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestGuardReportsFailure(t *testing.T) {
	g, err := StartGuard(`echo "$0"; echo "$1" >&2; exit 3`, "first", "second")
	if err != nil {
		t.Fatal(err)
	}
	if err := g.CleanUp(); err == nil || !strings.Contains(err.Error(), "exit status 3\nfirst\nsecond") {
		t.Errorf("CleanUp returns %v, want the exit status and the output", err)
	}
}

// TestGuardOutlivesTest kills a test's process. Its guard must run the whole script, which prints.
func TestGuardOutlivesTest(t *testing.T) {
	const variable = "LCFS_TEST_GUARDED"
	if fifo := os.Getenv(variable); fifo != "" {
		RunAtEnd(t, `echo lost; echo done >"$0"`, fifo)
		t.Fatal(syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+fifo)
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != -1 {
		t.Fatalf("the test was not killed: %v\n%s", err, out)
	}
	if got, err := os.ReadFile(fifo); string(got) != "done\n" {
		t.Errorf("the guard has written %q, %v", got, err)
	}
}
