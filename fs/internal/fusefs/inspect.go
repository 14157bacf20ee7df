package fusefs

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

const (
	// maxDescriptors is how many of a program's descriptors of one file the mount checks.
	maxDescriptors = 32
	// maxLooks is among how many of a program's descriptors the mount searches for those of a file.
	maxLooks = 1024
	// quickLooks is how many descriptors a reader examines before it lets another reader take over.
	quickLooks = 64
)

// sight says which programs this process can inspect in /proc: all, or those of its own user.
type sight struct {
	all, own bool
	uid      uint32
}

func newSight() sight {
	look := func(path string) string { b, _ := os.ReadFile(path); return string(b) }
	scope := strings.TrimSpace(look("/proc/sys/kernel/yama/ptrace_scope"))
	return sight{all: traces() && look("/proc/1/syscall") != "", own: look("/proc/self/syscall") != "" &&
		(scope == "" || scope == "0"), uid: uint32(os.Geteuid())}
}

// traces reports whether this process may inspect the processes of other users. Root in a container
// usually may not.
func traces() bool {
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return err == nil && caps[0].Effective&(1<<unix.CAP_SYS_PTRACE) != 0
}

// of reports whether this process can inspect the program of a thread. A thread outside this
// process's pid namespace has no number, and cannot be inspected. uid may be noID.
func (s sight) of(uid, thread uint32) bool {
	return thread != 0 && (s.all || s.own && (uid == s.uid || uid == noID && mayInspect(thread)))
}

// descriptors are the descriptors that a program has of one file.
type descriptors struct {
	pid     uint32
	file    lcfs.Ino
	dev     string // the device number of the file
	numbers []uint32
}

// findLockCall returns the descriptor with which a thread asks for a lock of its program. ok is
// false if the lock is for the open file (F_OFD_SETLK), which can outlive the program. The request
// does not say which it is, but /proc shows the system call that the thread is in.
func findLockCall(thread uint32) (fd int64, ok bool) {
	for range 100 {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		if err != nil {
			return -1, false
		}
		var call, command int64
		if n, _ := fmt.Sscanf(string(b), "%d 0x%x 0x%x", &call, &fd, &command); n == 3 {
			return fd, command == unix.F_SETLK || command == unix.F_SETLKW
		}
		time.Sleep(20 * time.Microsecond) // the thread is about to block for the answer
	}
	return -1, true
}

// find fills in the numbers, for a thread of the program that asks for a lock. It begins with the
// descriptor of the call.
func (d *descriptors) find(ctx context.Context, thread uint32) {
	used, ok := findLockCall(thread)
	if !ok {
		return
	}
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", d.pid))
	if err != nil {
		return
	}
	defer dir.Close()
	if used >= 0 && d.has(uint32(used)) {
		d.numbers = append(d.numbers, uint32(used))
	}
	for looks := 0; looks < maxLooks && len(d.numbers) < maxDescriptors; looks += quickLooks {
		names, _ := dir.Readdirnames(quickLooks)
		for _, name := range names {
			fd, _ := strconv.ParseInt(name, 10, 64) // the kernel has named the file
			if fd != used && len(d.numbers) < maxDescriptors && d.has(uint32(fd)) {
				d.numbers = append(d.numbers, uint32(fd))
			}
		}
		if len(names) < quickLooks {
			return
		}
		ctx.Done()
	}
}

// has reports whether a descriptor of the program refers to the file.
func (d *descriptors) has(fd uint32) bool {
	return isFile(fmt.Sprintf("/proc/%d/fd/%d", d.pid, fd), d.file, d.dev)
}

// isFile reports whether a descriptor, given as a path in /proc, refers to a file on the device
// dev. It sends no request to the filesystem, which would be this process.
func isFile(path string, file lcfs.Ino, dev string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	// other filesystems have the same inode numbers
	return err == nil && st.Ino == uint64(file) && number(&st) == dev
}

// closed reports whether the program has ended or closed any of the descriptors.
func (d *descriptors) closed() bool {
	if !slices.ContainsFunc(d.numbers, func(fd uint32) bool { return !d.has(fd) }) {
		return false
	}
	// cwd is missing if the first thread has ended before the others; /proc then shows no
	// descriptors
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", d.pid))
	return err == nil || hasEnded(d.pid)
}

// hasEnded reports whether all threads of a process have ended.
func hasEnded(pid uint32) bool {
	fd, err := unix.PidfdOpen(int(pid), 0)
	if err != nil {
		return err == unix.ESRCH || err == unix.ENOENT || err == unix.EINVAL // no process has the number
	}
	defer unix.Close(fd)
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}

// isThreadOf reports whether a thread may belong to a process.
func isThreadOf(thread, pid uint32) bool { return unix.Tgkill(int(pid), int(thread), 0) != unix.ESRCH }
