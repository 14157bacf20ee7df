package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLosses has a mount hang until the masters end its session, with data that was not
// synced. Every descriptor that was open hears of the loss, whatever others did before,
// and afterwards all goes on.
func TestLosses(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	path := filepath.Join(c.Mounts[0], "file")
	must(t, os.WriteFile(path, []byte("kept"), 0o644))
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	must(t, f.Sync())
	other, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	twin, err := unix.Dup(int(f.Fd()))
	must(t, err)
	unheard := filepath.Join(c.Mounts[0], "unheard")
	must(t, os.WriteFile(unheard, []byte("kept"), 0o644))
	silent, err := os.OpenFile(unheard, os.O_RDWR, 0)
	must(t, err)
	must(t, silent.Sync())
	for _, file := range []*os.File{f, silent} { // now, as in some seconds the mount would send it
		_, err = file.WriteAt([]byte("lost"), 0)
		must(t, err)
	}
	c.Signal(t, "mount-1", syscall.SIGSTOP)
	// waits for the end of the session
	must(t, os.WriteFile(filepath.Join(c.Mounts[1], "file"), []byte("from elsewhere"), 0o644))
	c.Signal(t, "mount-1", syscall.SIGCONT)

	var st unix.Stat_t
	Wait(t, "the mount to be back", func() error { return unix.Fstat(int(f.Fd()), &st) })
	must(t, unix.Ftruncate(int(other.Fd()), 4))
	lost := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, unix.EIO) {
			t.Errorf("%s: %v, want EIO", what, err)
		}
	}
	if err := c.Command("sync", c.Mounts[0]).Run(); err == nil {
		t.Error("lcfs sync tells of no loss")
	}
	later, err := os.Open(unheard)
	must(t, err)
	lost("fsync of who has opened the file after lcfs sync", later.Sync())
	must(t, later.Close())
	lost("close of who has written it", silent.Close())
	lost("close of a descriptor that dup made", unix.Close(twin))
	lost("fsync", f.Sync())
	must(t, f.Sync())
	lost("fsync of who has opened the file too", other.Sync())
	must(t, other.Sync())
	_, err = f.WriteAt([]byte("FROM"), 0)
	must(t, err)
	must(t, f.Sync())
	must(t, errors.Join(f.Close(), other.Close()))
	got, err := os.ReadFile(filepath.Join(c.Mounts[1], "file"))
	must(t, err)
	if string(got) != "FROM" {
		t.Errorf("read %q", got)
	}
	log, err := os.ReadFile(filepath.Join(c.Dir, "log", "mount-1.log"))
	must(t, err)
	if FindLoss("mount-1", strings.ReplaceAll(string(log), beginExpecting, "")) == nil {
		t.Error("a test that does not expect this loss would pass")
	}
}
