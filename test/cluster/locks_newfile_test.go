package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLockOnNewFile stops a mount right after it has granted the first lock on a new file. Another
// mount must find that file, or it would create and lock a second one of that name.
func TestLockOnNewFile(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	c.ExpectLoss(t, "mount-1")
	worker := c.Worker(t, "mount-1")
	dir := filepath.Join(c.Mounts[0], "dir")
	must(t, errors.Join(os.Mkdir(dir, 0o755), openAndSync(dir)))
	for i := range 8 { // earns the lease under which a creation stays pending
		path := filepath.Join(dir, fmt.Sprint(i))
		must(t, errors.Join(os.WriteFile(path, nil, 0o644), openAndSync(path)))
	}
	f, err := os.Create(filepath.Join(dir, "lock"))
	must(t, err)
	defer f.Close()
	must(t, repeatIfInterrupted(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }))

	defer func() { must(t, unix.Kill(worker, unix.SIGCONT)) }()
	Stop(t, worker)
	if _, err := os.Stat(filepath.Join(c.Mounts[1], "dir", "lock")); err != nil {
		t.Errorf("the other mount misses the locked file: %v", err)
	}
}

// TestNewMappingBesideLostLock kills the worker of a mount in which a stopped program lingers. The
// stores into a file that was opened after the loss must reach that file.
func TestNewMappingBesideLostLock(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2})
	lingerWithLostLock(t, c)
	theirs := filepath.Join(c.Mounts[1], "mapped")
	must(t, errors.Join(os.WriteFile(theirs, []byte("old"), 0o644), openAndSync(theirs)))
	f, err := os.OpenFile(filepath.Join(c.Mounts[0], "mapped"), os.O_RDWR, 0)
	must(t, err)
	page, err := unix.Mmap(int(f.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, f.Close())) // a later close would write the page back
	defer func() { must(t, unix.Munmap(page)) }()

	copy(page, "new")
	KillProcess(c.Worker(t, "mount-1"))(t)
	if err := unix.Msync(page, unix.MS_SYNC); err != nil {
		t.Errorf("msync: %v", err)
	}
	if b, err := os.ReadFile(theirs); string(b) != "new" {
		t.Errorf("the file has %q, %v", b, err)
	}
}

// lingerWithLostLock starts a program in the first mount, which loses a lock and stays until the
// test ends.
func lingerWithLostLock(t *testing.T, c *Cluster) {
	program := exec.Command("flock", filepath.Join(c.Mounts[0], "lock"), "sh", "-c", "echo; exec cat")
	in, inErr := program.StdinPipe()
	out, outErr := program.StdoutPipe()
	must(t, errors.Join(inErr, outErr, program.Start()))
	t.Cleanup(func() { _, _ = in.Close(), program.Wait() }) // its last close may report the loss
	_, err := out.Read(make([]byte, 1))
	must(t, errors.Join(err, openAndSync(c.Mounts[0])))

	c.Signal(t, "mount-1", unix.SIGSTOP)
	err = exec.Command("flock", filepath.Join(c.Mounts[1], "lock"), "true").Run() // ends the session
	c.Signal(t, "mount-1", unix.SIGCONT)
	must(t, err)
	Wait(t, "the status to name the program", func() error {
		said, _ := c.Command("status").CombinedOutput() // the exit status is the health
		if !strings.Contains(string(said), fmt.Sprint("process ", program.Process.Pid, " ")) {
			return fmt.Errorf("the status is %s", said)
		}
		return nil
	})
}

func openAndSync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
