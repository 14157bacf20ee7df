package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSyncedMapping stores through a mapping, and kills the mount right after lcfs sync.
func TestSyncedMapping(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	path := filepath.Join(c.Mounts[0], "mapped")
	f, err := os.Create(path)
	must(t, err)
	must(t, f.Truncate(6))
	mem, err := unix.Mmap(int(f.Fd()), 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	// the mapping lives on. Else lcfs would be born with a copy of f, and the kernel
	// write back when that is closed
	must(t, f.Close())
	copy(mem, "stored")
	c.MustRun(t, "sync", c.Mounts[0])
	c.Kill(t, "mount-1")
	must(t, unix.Munmap(mem))
	c.Up(t)
	if got, err := os.ReadFile(path); string(got) != "stored" {
		t.Errorf("it holds %q, %v", got, err)
	}
}

// TestSynced kills the mount right after programs were told that what they wrote is safe.
func TestSynced(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	want := map[string]string{}
	var open []*os.File
	for _, by := range []struct {
		name          string
		opened, fcntl int // flags
		write         int // flags of pwritev2
	}{
		{"O_DSYNC", unix.O_DSYNC, 0, 0}, {"O_SYNC", unix.O_SYNC, 0, 0}, {"RWF_DSYNC", 0, 0, unix.RWF_DSYNC},
		{"O_APPEND, O_DSYNC", unix.O_APPEND | unix.O_DSYNC, unix.O_APPEND, 0},
		{"O_APPEND, O_SYNC", unix.O_APPEND | unix.O_SYNC, unix.O_APPEND, 0},
		{"O_APPEND, RWF_SYNC", unix.O_APPEND, unix.O_APPEND, unix.RWF_SYNC},
		{"O_APPEND set, O_DSYNC", unix.O_DSYNC, unix.O_APPEND, 0},
		{"O_APPEND cleared, O_DSYNC", unix.O_APPEND | unix.O_DSYNC, 0, 0},
	} {
		path := filepath.Join(c.Mounts[0], by.name)
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|by.opened, 0o644)
		must(t, err)
		must(t, f.Sync())
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, by.fcntl)
		must(t, err)
		for _, record := range []string{"one ", "two"} {
			_, err = unix.Pwritev2(int(f.Fd()), [][]byte{[]byte(record)}, -1, by.write)
			must(t, err)
		}
		open, want[path] = append(open, f), "one two"
	}
	c.Kill(t, "mount-1")
	for _, f := range open {
		_ = f.Close() // the mount is gone
	}
	c.Up(t)
	for path, content := range want {
		if got, err := os.ReadFile(path); string(got) != content {
			t.Error(errors.Join(err, errors.New(filepath.Base(path)+" holds "+string(got))))
		}
	}
}
