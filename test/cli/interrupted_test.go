package cli

import (
	"bytes"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

// TestInterrupted presses Ctrl-C while a command waits for a master, which is one that never
// answers.
func TestInterrupted(t *testing.T) {
	h := newHome(t)
	master, err := net.Listen("unix", h.path("@/control.sock"))
	must(t, err)
	defer master.Close()
	for _, c := range []struct{ args, want string }{
		{"drain chunkserver-1", "drain chunkserver-1: interrupted, and the server stays in the cluster; run the command again to resume"},
		{"scrub", "scrub: interrupted"},
		{"backup @/file", "back up to @/file: interrupted"},
		{"status", "ask for the status: interrupted"},
		{"set replicas=2", "change settings: interrupted"},
		{"snapshot create", "take a snapshot: interrupted"},
		{"server remove chunkserver-1", "remove chunkserver-1: interrupted"},
		{"token create --role client", "make a token: interrupted"},
	} {
		cmd := h.command(append(strings.Fields(c.args), "--data-dir", "@")...)
		cmd.Args[len(cmd.Args)-1] = h.dir
		var said bytes.Buffer
		cmd.Stderr = &said
		must(t, cmd.Start())
		for { // the first connection only looks whether somebody is there
			conn, err := master.Accept()
			must(t, err)
			n, _ := conn.Read(make([]byte, 1))
			defer conn.Close()
			if n == 1 {
				break
			}
		}
		must(t, cmd.Process.Signal(os.Interrupt))
		if err := cmd.Wait(); err == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signaled() {
			t.Errorf("lcfs %s has ended with %v", c.args, cmd.ProcessState)
		}
		if got := strings.ReplaceAll(said.String(), h.dir, "@"); got != "lcfs: "+c.want+"\n" {
			t.Errorf("lcfs %s\n got %swant lcfs: %s", c.args, got, c.want)
		}
	}
}
