package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestMasterGoesBack replaces the directory of the only master by a copy that is some changes old,
// while both mounts stay. Changes since then are gone, and status, events and logs say so. Both
// mounts go on with what there is, although the volume's key has changed meanwhile. Programs
// that have files open for writing get an error, also after a takeover.
func TestMasterGoesBack(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	write := func(mount int, name, text string) {
		t.Helper()
		f, err := os.Create(filepath.Join(c.Mounts[mount], name))
		must(t, err)
		_, err = f.WriteString(text)
		must(t, errors.Join(err, f.Sync(), f.Close()))
	}
	reads := func(name, text string) {
		t.Helper()
		for _, mount := range c.Mounts {
			if b, err := os.ReadFile(filepath.Join(mount, name)); err != nil || string(b) != text {
				t.Fatalf("%s in %s is %q, %v", name, mount, b, err)
			}
		}
	}
	dir := filepath.Join(c.Dir, "data", "master-1")
	write(0, "both", "old")
	write(0, "before", "before")
	reads("before", "before")
	written, cut, inherited := openNew(t, c.Mounts[0]), openNew(t, c.Mounts[0]), openNew(t, c.Mounts[1])
	idle, mapped := openNew(t, c.Mounts[0]), openUnchanged(t, c)
	late, unused := openUnchanged(t, c), openUnchanged(t, c)
	reader, err := os.Open(filepath.Join(c.Mounts[0], "before"))
	must(t, err)
	must(t, errors.Join(writeAndSync(written), writeAndSync(inherited), idle.Sync()))
	copyWhileMasterIsDown(t, c, dir, dir+".old")
	must(t, errors.Join(writeAndSync(written), writeAndSync(inherited), cut.Truncate(1), cut.Sync()))
	storeAndSync(t, mapped)
	must(t, syscall.Kill(c.Worker(t, "mount-2"), syscall.SIGKILL))
	for i := range 20 {
		write(i%2, fmt.Sprint("between", i), strings.Repeat("x", 1000*i))
	}
	rotateKey(t, c)
	write(1, "both", "new")
	reads("both", "new")
	c.ExpectLoss(t, "mount-1", "mount-2")
	copyWhileMasterIsDown(t, c, dir+".old", dir)
	Wait(t, "the mounts to hear of it", func() error {
		for _, mount := range c.Mounts {
			if _, err := os.Stat(filepath.Join(mount, "between1")); !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("between1 in %s: %w", mount, err)
			}
		}
		return nil
	})
	_, behindEnd := late.WriteAt([]byte("x"), 100)
	for name, err := range map[string]error{"write": writeAndSync(written), "fsync after truncate": cut.Sync(),
		"a first write": behindEnd, "fsync without a change": idle.Sync(), "close without a change": unused.Close(),
		"fsync after a store": mapped.Sync(), "close after a takeover": inherited.Close()} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%s returns %v", name, err)
		}
	}
	must(t, errors.Join(writeAndSync(written), writeAndSync(idle), written.Close(), cut.Close(), idle.Close()))
	must(t, errors.Join(reader.Sync(), reader.Close()))
	reads(filepath.Base(late.Name()), "\x00")
	reads("before", "before")
	reads("both", "old")
	write(0, "after", "1")
	write(1, "after", "2")
	reads("after", "2")
	checkRollbackIsTold(t, c)
}

func copyWhileMasterIsDown(t *testing.T, c *Cluster, from, to string) {
	t.Helper()
	c.Kill(t, "master-1")
	must(t, os.RemoveAll(to))
	out, err := exec.Command("cp", "-a", from, to).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.Up(t)
}

func checkRollbackIsTold(t *testing.T, c *Cluster) {
	const said = "gone back to their state of "
	Wait(t, "events", func() error {
		out, err := c.Command("events").Output()
		if !strings.Contains(string(out), said) {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	if out, err := c.Command("status").Output(); !strings.Contains(string(out), said) {
		t.Errorf("status says, %v:\n%s", err, out)
	}
	if log, err := os.ReadFile(filepath.Join(c.Dir, "log", "mount-1.log")); !strings.Contains(string(log), said) {
		t.Errorf("the mount does not say it, %v:\n%s", err, log)
	}
}

func openNew(t *testing.T, dir string) *os.File {
	t.Helper()
	f, err := os.CreateTemp(dir, "open")
	must(t, err)
	t.Cleanup(func() { _ = f.Close() }) // it may be closed already
	return f
}

// openUnchanged opens a file of one byte that another mount has written.
func openUnchanged(t *testing.T, c *Cluster) *os.File {
	t.Helper()
	first := openNew(t, c.Mounts[1])
	must(t, errors.Join(first.Truncate(1), first.Sync(), first.Close()))
	f, err := os.OpenFile(filepath.Join(c.Mounts[0], filepath.Base(first.Name())), os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() }) // it reports the loss once more
	return f
}

func storeAndSync(t *testing.T, f *os.File) {
	t.Helper()
	page, err := syscall.Mmap(int(f.Fd()), 0, 1, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	must(t, err)
	page[0] = 'x'
	must(t, errors.Join(syscall.Munmap(page), f.Sync()))
}

func writeAndSync(f *os.File) error {
	_, err := f.WriteString("more")
	return errors.Join(err, f.Sync())
}

// rotateKey changes the volume's key, and waits until the old one is retired.
func rotateKey(t *testing.T, c *Cluster) {
	t.Helper()
	c.MustRun(t, "key", "rotate", "--mount", c.Mounts[0])
	Wait(t, "the old key to be retired", func() error {
		out, err := c.Command("status", "--json").Output()
		if err == nil && strings.Contains(string(out), `"key_renewal": {`) {
			err = errors.New("the renewal goes on")
		}
		return err
	})
}
