package state

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestStartOnFullDisk closes and opens a state whose disk has no room for another byte.
func TestStartOnFullDisk(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("making a disk full needs root, to mount one")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	m := openTest(t, dir)
	applyNext(t, m, &Init{Cluster{Incarnation: inc, Settings: Settings{Replicas: 1, MinReplicas: 1}}})
	if err := m.flush(); err != nil {
		t.Fatal(err)
	}
	rest := make([]byte, 4<<20)
	if err := os.WriteFile(filepath.Join(dir, "others"), rest, 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	for range 2 {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if m = openTest(t, dir); m.AppliedIndex() != 1 {
			t.Errorf("entry %d is applied", m.AppliedIndex())
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}
