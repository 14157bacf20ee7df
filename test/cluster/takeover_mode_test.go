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

// TestModeAcrossTakeover changes the mode of an open file with an access control list. The first
// permission check after a takeover must use that mode, and must not keep stale pages alive.
func TestModeAcrossTakeover(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	for rights, want := range map[byte]error{6: unix.EACCES, 7: nil} {
		name, old, b := fmt.Sprint(rights), time.Unix(1e9, 0), make([]byte, 3)
		f, err := os.OpenFile(filepath.Join(c.Mounts[0], name), os.O_RDWR|os.O_CREATE, os.FileMode(rights^1)<<6)
		must(t, err)
		defer f.Close()
		_, err = f.WriteString("old")
		must(t, errors.Join(err, os.Chtimes(f.Name(), old, old), f.Sync()))
		_, err = f.ReadAt(b, 0)
		list := []byte{2, 0, 0, 0, // the version; then the owner, the group and the others
			1, 0, rights, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0, 0, 0, 0, 0, 0}
		must(t, errors.Join(err, unix.Fsetxattr(int(f.Fd()), accessList, list, 0)))

		other := filepath.Join(c.Mounts[1], name)
		must(t, errors.Join(os.WriteFile(other, []byte("new"), 0), os.Chtimes(other, old, old)))
		KillProcess(c.Worker(t, "mount-1"))(t)
		err = repeatIfInterrupted(func() error { return unix.Faccessat2(int(f.Fd()), "", unix.X_OK, unix.AT_EMPTY_PATH) })
		if !errors.Is(err, want) {
			t.Errorf("executing a file of mode %d00: %v, want %v", rights, err, want)
		}
		if _, err := f.ReadAt(b, 0); err != nil || string(b) != "new" {
			t.Errorf("the file has %q after the other mount's write; %v", b, err)
		}
	}
}
