package csi

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// lockedReadOnly is an attribute of a bind mount, beside the kernel's. The mount is read-only, and
// no container's runtime can make it writable.
const lockedReadOnly = 1 << 63

// isLocked reports whether the uppermost mount at the place of m is read-only for good. The mount
// table does not show that, so isLocked tries to make a detached copy writable.
func isLocked(m *mountinfo.Info) bool {
	if attributesOf(m)&unix.MOUNT_ATTR_RDONLY == 0 {
		return false
	}
	tree, err := unix.OpenTree(unix.AT_FDCWD, m.Mountpoint, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return false
	}
	defer unix.Close(tree)
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY})
	return err == unix.EPERM
}

// hasLock reports whether an earlier request has left a locked mount at a target.
func hasLock(path string) bool {
	t, err := findTarget(path)
	return err == nil && t.mount != nil && isLocked(t.mount)
}

// needsLock reports whether a request with these attributes wants the target's mount locked. A pod
// keeps a directory that was writable at its start.
func (t target) needsLock(attributes uint64) bool {
	return attributes&lockedReadOnly != 0 && attributesOf(t.mount)&unix.MOUNT_ATTR_RDONLY != 0
}

// addLock replaces a read-only mount with a locked one, if a repeated request needs that. A pod may
// name its claim twice, once with readOnly. The kubelet then sends either request for the same
// target, and starts all containers as the latest successful one says.
//
// The old mount must not stay below the new one: the kernel removes the mounts on a directory when
// another machine has renamed it, or a directory above it. Running containers keep their copies.
func (t target) addLock(fd int, attributes uint64) error {
	if !t.needsLock(attributes) || isLocked(t.mount) {
		return nil
	}
	return t.prepareMount(fd, attributes, func(tree int) error {
		if err := t.unmount(unix.MNT_DETACH); err != nil {
			return err
		}
		return t.attach(tree)
	})
}

// lockAttributes returns a detached copy of a detached mount. Nobody can take attributes from the
// copy, or from bind mounts of it. dir is any directory, and stays as it is.
func lockAttributes(tree int, dir string) (locked int, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // /proc/self shows this thread
			defer runtime.UnlockOSThread()
			locked, err = lockAttributes(tree, dir)
		} else { // the thread ends with the goroutine
			locked, err = copyThroughUserNamespace(tree, dir)
		}
	}()
	<-done
	return locked, err
}

// copyThroughUserNamespace uses a rule of mount_namespaces(7): the kernel locks the attributes of
// all mounts that a new user namespace gets. It leaves the thread in another mount namespace.
func copyThroughUserNamespace(tree int, dir string) (int, error) {
	err := unix.Unshare(unix.CLONE_NEWNS)
	if err == nil {
		err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	}
	if err == nil {
		err = unix.MoveMount(tree, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return 0, err
	}
	var pidfd int
	child := exec.Command("/proc/self/exe") // Ptrace stops it before its first instruction
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_NEWNS, Ptrace: true,
		Pdeathsig: unix.SIGKILL, PidFD: &pidfd}
	if err := child.Start(); err != nil {
		return 0, err
	}
	defer unix.Close(pidfd)
	err = unix.Setns(pidfd, unix.CLONE_NEWNS)
	_ = child.Process.Kill() // it is our child, and cannot have ended
	_ = child.Wait()         // reports the kill
	if err != nil {
		return 0, err
	}
	return unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
}
