package signals

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestReceive shows that the signals reach a call, and that only SA_RESTART hides them.
func TestReceive(t *testing.T) {
	var pipe [2]int
	if err := errors.Join(unix.Pipe(pipe[:]), Receive(false)); err != nil {
		t.Fatal(err)
	}
	if _, err := unix.Read(pipe[0], []byte{0}); err != unix.EINTR {
		t.Errorf("without SA_RESTART, read ends with %v", err)
	}
	if err := setRestart(true); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(3*period, func() { _ = unix.Close(pipe[1]) })
	if _, err := unix.Read(pipe[0], []byte{0}); err != nil {
		t.Errorf("with SA_RESTART, read ends with %v", err)
	}
}

func TestCheckDir(t *testing.T) {
	const good = "0 1\n1 1\n0 2\n"
	for _, c := range []struct {
		log, further string
		isRight      bool
	}{
		{good, lockName, true},
		{good, "0-1", false},
		{good + "0 2\n", lockName, false},
		{"0 2\n1 1\n0 1\n", lockName, false},
		{"0 1\n0 2\n", lockName, false},
	} {
		dir := t.TempDir()
		for _, name := range []string{logName, lockName, c.further} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(c.log), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := checkDir(dir, []report{{Lines: 2}, {Lines: 1}}); (err == nil) != c.isRight {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
