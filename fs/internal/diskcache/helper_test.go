package diskcache

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyAnEndedHelperIsReplaced(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	cfg := Config{Helper: func() *exec.Cmd { return exec.Command(missing) }}
	ended, running := make(chan struct{}), make(chan struct{})
	close(ended)
	old, young := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		process  *helperProcess
		replaced bool
	}{
		"ended":         {&helperProcess{began: old, ended: ended}, true},
		"ended at once": {&helperProcess{began: young, ended: ended}, false},
		"running":       {&helperProcess{began: old, ended: running}, false},
		"closed":        {nil, false},
	} {
		next := (&helper{cfg: cfg, process: c.process}).ensureProcess()
		if (next != c.process) != c.replaced {
			t.Errorf("%s: want replaced = %v", name, c.replaced)
		} else if c.replaced {
			<-next.ended
		}
	}
}

func TestHelperClosesOnlyInheritedFiles(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	must(t, err)
	defer dir.Close()
	for command, stays := range map[int]bool{unix.F_DUPFD: false, unix.F_DUPFD_CLOEXEC: true} {
		fd, err := unix.FcntlInt(dir.Fd(), command, 500)
		must(t, err)
		closeInheritedFiles()
		if err := unix.Close(fd); (err == nil) != stays {
			t.Errorf("FD_CLOEXEC is %v; close returns %v", stays, err)
		}
	}
}
