package harness

import (
	"bufio"
	"bytes"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// StartInviter starts a command 'lcfs key invite', and returns its invitation. wait returns the
// command's messages once it has ended.
func StartInviter(t testing.TB, cmd *exec.Cmd) (invitation string, wait func() (string, error)) {
	t.Helper()
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	wait = sync.OnceValues(func() (string, error) {
		err := cmd.Wait()
		return said.String(), err
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_, _ = wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(wait())
	}
	return strings.TrimSpace(line), wait
}
