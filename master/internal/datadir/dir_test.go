package datadir

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/master/internal/secrets"
	"lcfs/pkg/lcfs"
)

// TestDirWhileChildStarts opens the directory of a master that has just ended, while a child
// process that it was starting still has a copy of its files.
func TestDirWhileChildStarts(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	create(t, path)
	d, err := Open(path, "")
	if err != nil {
		t.Fatal(err)
	}
	child, err := unix.Dup(int(d.lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(child)
	d.Close()
	if d, err = Open(path, ""); err != nil {
		t.Fatal(err)
	}
	d.Close()
}

// create makes the directory of a master.
func create(t *testing.T, path string) {
	t.Helper()
	s, err := secrets.New(lcfs.NewClusterID())
	if err != nil {
		t.Fatal(err)
	}
	identity, err := s.CA.NewIdentity(lcfs.RoleMaster, "master-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	d, err := Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.Finish(identity, secrets.NewKey(), nil); err != nil {
		t.Fatal(err)
	}
}
