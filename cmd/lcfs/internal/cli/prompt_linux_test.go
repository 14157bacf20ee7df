package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// openTerminal returns a program's end of a terminal, at which a person has typed a text.
func openTerminal(t *testing.T, typed string) *os.File {
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { person.Close() })
	locked := unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0)
	number, unnamed := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	program, closed := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	_, err = person.WriteString(typed)
	if err := errors.Join(locked, unnamed, closed, err); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return program
}

func TestConfirmPlan(t *testing.T) {
	stdin, stderr := os.Stdin, os.Stderr
	defer func() { os.Stdin, os.Stderr = stdin, stderr }()
	for _, c := range []struct {
		typed                   string
		yes, asked              bool
		hidesStdin, hidesStderr bool
		status                  int
	}{
		{typed: "y\n", asked: true},
		{typed: "n\n", asked: true, status: ExitFailure},
		{typed: "n\n", yes: true},
		{typed: "y\n", hidesStderr: true, asked: true},
		{typed: "y\n", hidesStdin: true, status: ExitUsage},
		{typed: "n\n", hidesStdin: true, yes: true},
	} {
		os.Stdin = openTerminal(t, c.typed)
		os.Stderr = os.Stdin
		if c.hidesStderr {
			os.Stderr = nil
		}
		if c.hidesStdin {
			os.Stdin = nil
		}
		if CanAsk() == (c.hidesStdin || c.hidesStderr) {
			t.Errorf("%+v: CanAsk is %t", c, CanAsk())
		}
		var said strings.Builder
		cmd := &cobra.Command{}
		cmd.Flags().Bool("yes", c.yes, "")
		cmd.SetContext(t.Context())
		failure := &Failure{}
		errors.As(ConfirmPlan(cmd, &said, "tidy", "Tidy up?"), &failure)
		if failure.Status != c.status || strings.Contains(said.String(), "Tidy up?") != c.asked {
			t.Errorf("%+v: the status is %d after %q", c, failure.Status, &said)
		}
	}
}
