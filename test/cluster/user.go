package cluster

import (
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// User is the id of an ordinary user, and of that user's group. The kernel checks more for such a
// user than for root or for the owner of a mount's top, and so sends further requests.
const User = 65534

// RunAsUser runs calls with the file permissions of User. Without root, they keep the test's own.
func RunAsUser(calls func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocks it: the thread ends with this function
		_, _ = unix.Setfsgid(User), unix.Setfsuid(User)
		result <- calls()
	}()
	return <-result
}

// CommandAs returns a program that runs as a user, with untranslated messages. It needs root.
func CommandAs(uid uint32, args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = "/", append(cmd.Environ(), "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	return cmd
}
