package datadir

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestDirWhileChildStarts opens the directory of a master that has just ended, while a child
// process that it was starting still has a copy of its files.
func TestDirWhileChildStarts(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d, err := Create(path)
	if err != nil {
		t.Fatal(err)
	}
	child, err := unix.Dup(int(d.lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(child)
	d.Close()
	if d, err = Create(path); err != nil {
		t.Fatal(err)
	}
	d.Close()
}
