package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// TestLostLockOfHiddenProgram has mounts that cannot see the descriptors of programs in /proc, like
// a mount in a container. The program with the lost lock must stop, and the bystanders must not.
func TestLostLockOfHiddenProgram(t *testing.T) {
	t.Run("pid namespace", func(t *testing.T) {
		// since Linux 6.12, the requests of such programs name no user
		testHiddenProgram(t, syscall.CLONE_NEWPID, "mount -t proc none /proc; exec", false)
	})
	t.Run("no CAP_SYS_PTRACE", func(t *testing.T) {
		testHiddenProgram(t, 0, "exec setpriv --inh-caps=-sys_ptrace --bounding-set=-sys_ptrace", true)
	})
}

func testHiddenProgram(t *testing.T, clone uintptr, launch string, knowsUsers bool) {
	const owner, stranger = "1001", "1002"
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Top: FirstVolume})
	for _, project := range []string{"own", "other"} {
		c.MustRun(t, "project", "create", filepath.Join(c.Mounts[0], project))
	}
	runScript(t, c.Mounts[0], "mkdir plain; : >own/lock; echo 0 >own/data; chmod -R a+rwX own other plain")
	top, enter := mountInNamespace(t, c, clone, launch)
	as := func(user string) []string { return slices.Concat(enter, []string{"-S", user, "-G", user}) }
	holder := holdLock(t, top+"/own", as(owner)...)
	bystanders := []*Program{StartShell(t, top+"/other", as(owner)...), StartShell(t, top+"/plain", as(owner)...),
		StartShell(t, top+"/other", as(stranger)...)}
	if knowsUsers {
		bystanders = append(bystanders, StartShell(t, top+"/own", as(stranger)...), StartShell(t, top+"/own", enter...))
	}
	next := StartShell(t, top+"/own", as(owner)...)

	c.Signal(t, "mount-2", syscall.SIGSTOP)
	runScript(t, c.Mounts[0]+"/own", addOne+"; "+addOne) // waits until the session has ended
	c.Signal(t, "mount-2", syscall.SIGCONT)

	for _, killsWorker := range []bool{false, true} {
		if killsWorker {
			must(t, syscall.Kill(c.Worker(t, "mount-2"), syscall.SIGKILL))
		}
		holder.ExpectEIO("echo 1 >data")
		holder.ExpectEIO("rm data")
		for _, p := range bystanders {
			p.Expect("echo text >new; sync new; mv new moved; flock moved cat moved; rm moved", "text")
		}
	}
	Wait(t, "the status to tell of the lock", func() error {
		if said := c.MustRun(t, "status"); !strings.Contains(said, "a lock is lost: restart ") {
			return errors.New(said)
		}
		return nil
	})
	holder.End()
	next.Expect(addOne+"; cat data", "3")
	awaitStoppedPrograms(t, c)
}

// mountInNamespace starts mount-2 in a new mount namespace, with further flags of clone(2), and
// behind the words of a script. The command enter runs a program in that mount namespace.
func mountInNamespace(t *testing.T, c *Cluster, clone uintptr, launch string) (point string, enter []string) {
	point = filepath.Join(c.Dir, "mnt", "2")
	log, err := os.OpenFile(filepath.Join(c.Dir, "log", "mount-2.log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must(t, errors.Join(err, os.Mkdir(point, 0o755)))
	defer log.Close()
	mount := c.Command("mount", "-f", point)
	cmd := exec.Command("sh", slices.Concat([]string{"-ec", harness.DropOtherMounts + launch + ` "$@"`, "sh"},
		mount.Args)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = mount.Env, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: clone, Unshareflags: syscall.CLONE_NEWNS, Setsid: true}
	must(t, cmd.Start())
	c.Adopt(t, "mount-2", point, cmd.Process.Pid)
	go func() { _ = cmd.Wait() }() // the cluster ends the process
	Wait(t, "the mount", func() error {
		if said, _ := os.ReadFile(log.Name()); !strings.Contains(string(said), "mounted at ") {
			return fmt.Errorf("the log has %q", said)
		}
		return nil
	})
	return point, []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", cmd.Process.Pid)}
}
