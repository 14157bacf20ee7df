package harness

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
)

// Output runs a command and returns its standard output. If the command fails, so does the test,
// with all that the command has printed.
func Output(t testing.TB, cmd *exec.Cmd) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(cmd.Args, " "), err, out, &stderr)
	}
	return out
}

// Text is like Output, and returns the output without white space around it.
func Text(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	return strings.TrimSpace(string(Output(t, cmd)))
}
