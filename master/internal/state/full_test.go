package state

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"lcfs/master/internal/state/boltstore"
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

// TestDeletionPassesFullStore deletes rows that have found no room in the store.
func TestDeletionPassesFullStore(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("making a disk full needs root, to mount one")
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	m := openTest(t, dir)
	applyNext(t, m, &Init{Cluster{Incarnation: inc, Settings: Settings{Replicas: 1, MinReplicas: 1}}})
	applyNext(t, m, RaiseTo(WithSnapshots))
	setOptions := func(value string) {
		m.writing.Lock() // so that one generation has them all
		defer m.writing.Unlock()
		for i := range 1000 {
			applyNext(t, m, &SetOption{Name: fmt.Sprint("option-", i), Value: value})
		}
	}
	setOptions(strings.Repeat("x", 3000))
	if err := m.flush(); !boltstore.IsFull(err) {
		t.Fatalf("the flush gives %v", err)
	}
	setOptions("")
	applyNext(t, m, &SetOption{Name: "last", Value: "stays"})
	want := digestRows(m)
	if err := errors.Join(m.flush(), m.Close()); err != nil {
		t.Fatal(err)
	}
	if m = openTest(t, dir); !reflect.DeepEqual(digestRows(m), want) {
		t.Error("the store has other rows")
	}
	m.Close()
}
