package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestModeAcrossTakeover changes the mode of an open file with an access control list, before or
// after a takeover. The first permission check after both must use that mode, and must not keep
// stale pages alive.
func TestModeAcrossTakeover(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	for rights, want := range map[byte]error{6: unix.EACCES, 7: nil} {
		f := openStaleFile(t, c, fmt.Sprint(rights), rights, true)
		if err := checkExecutable(f); !errors.Is(err, want) {
			t.Errorf("executing a file of mode %d00: %v, want %v", rights, err, want)
		}
		checkNewBytes(t, f)
	}
	f := openStaleFile(t, c, "list after", 7, false)
	must(t, repeatIfInterrupted(func() error { return setOwnerRights(f, 7) }))
	if err := checkExecutable(f); err != nil {
		t.Errorf("executing a file that has got mode 700 after the takeover: %v", err)
	}
	checkNewBytes(t, f)
	checkNewBytes(t, openStaleFile(t, c, "read first", 7, true))
}

func checkExecutable(f *os.File) error {
	return repeatIfInterrupted(func() error { return unix.Faccessat2(int(f.Fd()), "", unix.X_OK, unix.AT_EMPTY_PATH) })
}

// setOwnerRights sets an access control list that gives rights to the owner alone.
func setOwnerRights(f *os.File, rights byte) error {
	list := []byte{2, 0, 0, 0, // the version; then the owner, the group and the others
		1, 0, rights, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0, 0, 0, 0, 0, 0}
	return unix.Fsetxattr(int(f.Fd()), accessList, list, 0)
}

// openStaleFile returns a file of the first mount, right after a takeover. The kernel has the
// file's earlier mode, and pages that the second mount has rewritten with the same size and mtime.
// The earlier mode differs from rights in the bit for execution.
func openStaleFile(t *testing.T, c *Cluster, name string, rights byte, setRights bool) *os.File {
	old := time.Unix(1e9, 0)
	f, err := os.OpenFile(filepath.Join(c.Mounts[0], name), os.O_RDWR|os.O_CREATE, os.FileMode(rights^1)<<6)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = f.WriteString("old")
	must(t, errors.Join(err, os.Chtimes(f.Name(), old, old), f.Sync()))
	_, err = f.ReadAt(make([]byte, 3), 0)
	must(t, err)
	if setRights {
		must(t, setOwnerRights(f, rights))
	}

	other := filepath.Join(c.Mounts[1], name)
	must(t, errors.Join(os.WriteFile(other, []byte("new"), 0), os.Chtimes(other, old, old)))
	KillProcess(c.Worker(t, "mount-1"))(t)
	return f
}

func checkNewBytes(t *testing.T, f *os.File) {
	t.Helper()
	b := make([]byte, 3)
	if _, err := f.ReadAt(b, 0); err != nil || string(b) != "new" {
		t.Errorf("%s has %q after the other mount's write; %v", f.Name(), b, err)
	}
}
