package top

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// openTerminal returns the two ends of a terminal with 80 columns.
func openTerminal(t *testing.T) (person, program *os.File) {
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { person.Close() })
	fd := int(person.Fd())
	number, _ := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	_ = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0) // the open reports a failure
	_ = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80})
	if program, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	return person, program
}

// TestScreen watches a mount through a takeover, and quits with a key.
func TestScreen(t *testing.T) {
	r := newRig(t, cluster.Config{})
	const name = "red\x1b[31m"
	r.shell(ann, r.a, "mkdir '"+name+"'")
	r.start(ann, r.a+"/"+name, writeFiles)
	for _, key := range []string{"q", "\x03"} {
		person, terminal := openTerminal(t)
		cmd := r.Command("top", r.a)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
		terminal.Close()
		lines := bufio.NewScanner(person)
		awaitLine := func(text string) {
			for lines.Scan() {
				if strings.Contains(lines.Text(), name) {
					t.Errorf("a name controls the terminal: %q", lines.Text())
				}
				if strings.Contains(lines.Text(), text) {
					return
				}
			}
			t.Fatalf("the screen never shows %q", text)
		}
		awaitLine(`red\x1b[31m`)
		r.MustRun(t, "mount", "--replace", r.a)
		awaitLine(`red\x1b[31m`)
		awaitLine(`red\x1b[31m`)
		person.WriteString(key)
		awaitLine("\x1b[?1049l")
		mode, _ := unix.IoctlGetTermios(int(person.Fd()), unix.TCGETS)
		if err := cmd.Wait(); err != nil || mode.Lflag&unix.ECHO == 0 {
			t.Errorf("after %q, the command ends with %v, and the terminal has the flags %x", key, err, mode.Lflag)
		}
	}
}
