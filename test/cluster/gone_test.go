package cluster

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
)

// TestGone ends all servers while a mount has something that was not synced. df and stat of the
// mount point return all the same, also for an ordinary user. lcfs umount says what it waits for,
// and that is there once the servers are back.
func TestGone(t *testing.T) {
	t.Parallel() // most of it is waiting
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	point := c.Mounts[0]
	var before, after syscall.Statfs_t
	must(t, syscall.Statfs(point, &before))
	if _, err := os.Stat(point); err != nil {
		t.Fatal(err)
	}
	must(t, os.WriteFile(point+"/a", []byte("not synced"), 0o600))
	c.Signal(t, "chunkserver-1", syscall.SIGKILL)
	c.Signal(t, "master-1", syscall.SIGKILL)
	look := func() error {
		if info, err := os.Stat(point); err != nil || !info.IsDir() {
			t.Errorf("the mount point is %v, %v", info, err)
		}
		if err := syscall.Statfs(point, &after); err != nil || after.Blocks != before.Blocks {
			t.Errorf("df has %d blocks, %v, and had %d", after.Blocks, err, before.Blocks)
		}
		top, err := os.Open(point) // as df does
		if err != nil {
			return err
		}
		return top.Close()
	}
	must(t, errors.Join(look(), RunAsUser(look)))
	unmountSays(t, c, `no master answers, and none has the last changes, up to 1 KiB of data among them; start the masters`)
	laterThere(t, c)
}

// TestChunkserversGone ends only the chunkservers.
func TestChunkserversGone(t *testing.T) {
	t.Parallel()
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	must(t, os.WriteFile(c.Mounts[0]+"/a", []byte("not synced"), 0o600))
	c.Signal(t, "chunkserver-1", syscall.SIGKILL)
	unmountSays(t, c, `too few chunkservers take the last changes, up to 1 KiB of data; start them, or see 'lcfs status'`)
	laterThere(t, c)
}

// unmountSays has lcfs umount fail.
func unmountSays(t *testing.T, c *Cluster, why string) {
	t.Helper()
	out, err := c.Command("umount", c.Mounts[0]).CombinedOutput()
	var exit *exec.ExitError
	want := regexp.MustCompile(why + `: process \d+ tries until [\d:]+; this machine keeps the changes of 1 file, ` +
		`and if they do not arrive, the next mount saves them in lost\+found\n$`)
	if err == nil {
		t.Skip("this machine is so busy that the file was sent before")
	}
	if !errors.As(err, &exit) || exit.ExitCode() != 1 || !want.Match(out) {
		t.Errorf("umount ends with %v and says %s", err, out)
	}
}

// laterThere starts all servers, and wants what was not synced in the next mount.
func laterThere(t *testing.T, c *Cluster) {
	t.Helper()
	Wait(t, "the file, in the next mount", func() error {
		c.Up(t) // the process behind the last one ends first
		got, err := os.ReadFile(c.Mounts[0] + "/a")
		if err == nil && string(got) != "not synced" {
			t.Fatalf("the file has %q", got)
		}
		return err
	})
}
