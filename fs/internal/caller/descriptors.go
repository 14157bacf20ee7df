package caller

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

const (
	// MaxDescriptors is how many of a program's descriptors of one file the mount checks.
	MaxDescriptors = 32
	// maxLooks is among how many of a program's descriptors the mount searches for those of a file.
	maxLooks = 1024
	// QuickLooks is how many descriptors a reader examines before it lets another reader take over.
	QuickLooks = 64
)

// Descriptors are the descriptors that a program has of one file.
type Descriptors struct {
	PID     uint32
	File    lcfs.Ino
	Dev     string // the device number of the file
	Numbers []uint32
}

// Find fills in Numbers, for a thread of the program that asks for a lock. It begins with the
// descriptor of the call. Before a long search, it calls ctx.Done to say that the request waits.
func (d *Descriptors) Find(ctx context.Context, thread uint32) {
	used, ok := findLockCall(thread)
	if !ok {
		return
	}
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", d.PID))
	if err != nil {
		return
	}
	defer dir.Close()
	if used >= 0 && d.has(uint32(used)) {
		d.Numbers = append(d.Numbers, uint32(used))
	}
	for looks := 0; looks < maxLooks && len(d.Numbers) < MaxDescriptors; looks += QuickLooks {
		names, _ := dir.Readdirnames(QuickLooks)
		for _, name := range names {
			fd, _ := strconv.ParseInt(name, 10, 64) // the kernel has named the file
			if fd != used && len(d.Numbers) < MaxDescriptors && d.has(uint32(fd)) {
				d.Numbers = append(d.Numbers, uint32(fd))
			}
		}
		if len(names) < QuickLooks {
			return
		}
		ctx.Done()
	}
}

// has reports whether a descriptor of the program refers to the file.
func (d *Descriptors) has(fd uint32) bool {
	return isFile(fmt.Sprintf("/proc/%d/fd/%d", d.PID, fd), d.File, d.Dev)
}

// isFile reports whether a descriptor, given as a path in /proc, refers to a file on the device
// dev. It sends no request to the filesystem, which would be this process.
func isFile(path string, file lcfs.Ino, dev string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	// other filesystems have the same inode numbers
	return err == nil && st.Ino == uint64(file) && DeviceOf(&st) == dev
}

// AnyClosed reports whether the program has ended or closed any of the descriptors.
func (d *Descriptors) AnyClosed() bool {
	if !slices.ContainsFunc(d.Numbers, func(fd uint32) bool { return !d.has(fd) }) {
		return false
	}
	// cwd is missing if the first thread has ended before the others; /proc then shows no
	// descriptors
	_, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", d.PID))
	return err == nil || hasExited(d.PID)
}

// hasExited reports whether all threads of a process have ended.
func hasExited(pid uint32) bool {
	fd, err := unix.PidfdOpen(int(pid), 0)
	if err != nil {
		return err == unix.ESRCH || err == unix.ENOENT || err == unix.EINVAL // no process has the number
	}
	defer unix.Close(fd)
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}

// DeviceOf returns the device number of a file, as in /proc/self/mountinfo.
func DeviceOf(st *unix.Statx_t) string { return fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor) }
