package fusefs

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// noID stands in a request for a uid or gid that the kernel does not send.
const noID = math.MaxUint32

// user returns the uid, on this machine, of the program that waits for the request. ok is false if
// the mount cannot tell: the kernel has sent the request by itself, or the program is in a pid
// namespace that this process cannot see.
//
// If the request lacks the uid, user asks the kernel about the thread. That takes microseconds, so
// ask once for a handle or a lock owner, and not for each write. A thread that acts for others,
// such as one of the kernel's NFS server, then counts as root's.
func (r *request) user() (uid uint32, ok bool) {
	switch r.opcode {
	case opRelease, opReleaseDir, opForget, opBatchForget, opInterrupt, opNotifyReply:
		return noID, false
	case opWrite:
		if args[fuse.WriteIn](r).WriteFlags&fuse.WRITE_CACHE != 0 {
			return noID, false
		}
	}
	if uid = r.sentUser(); uid == noID && r.thread != 0 {
		uid = userOf(r.thread)
	}
	return uid, uid != noID
}

// sentUser returns the program's uid if the request has it, and noID otherwise.
//
// A connection that allows idmapped mounts gets no program's uid, not even through an ordinary
// mount. Its requests that create an inode have the owner of that inode instead, which any user may
// be in some idmapping. See fuse_fill_creds in the kernel.
func (r *request) sentUser() uint32 {
	if r.conn.idmapped {
		return noID
	}
	return args[fuse.InHeader](r).Uid
}

// userOf returns the uid with which a thread uses files, or noID.
func userOf(thread uint32) uint32 {
	if fd, err := unix.PidfdOpen(int(thread), unix.PIDFD_THREAD); err == nil {
		info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_CREDS}
		err = unix.IoctlPidfdInfo(fd, &info) // since Linux 6.13
		unix.Close(fd)
		if err == nil && info.Mask&unix.PIDFD_INFO_CREDS != 0 {
			return info.Fsuid
		}
	}
	return userInProc(thread)
}

// userInProc is like userOf, but slower.
func userInProc(thread uint32) uint32 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	_, line, _ := strings.Cut(string(status), "\nUid:")
	var real, effective, saved, files uint32
	if _, err := fmt.Sscan(line, &real, &effective, &saved, &files); err != nil {
		return noID
	}
	return files
}

// actsForOthers reports whether a thread may use other credentials than those that userOf finds.
// Threads of the kernel and workers of io_uring do.
func actsForOthers(thread uint32) bool {
	const ioWorker, kernelThread = 0x10, 0x200000 // PF_IO_WORKER, PF_KTHREAD
	flags, err := strconv.ParseUint(statField(int(thread), 9), 10, 32)
	return err != nil || flags&(ioWorker|kernelThread) != 0
}

// mayInspect reports whether the kernel shows a thread's details to this process.
// get_robust_list(2) is the cheapest call that makes the same check as /proc.
func mayInspect(thread uint32) bool {
	var head, size uintptr
	_, _, errno := unix.Syscall(unix.SYS_GET_ROBUST_LIST, uintptr(thread), uintptr(unsafe.Pointer(&head)),
		uintptr(unsafe.Pointer(&size)))
	return errno == 0
}

// isChild reports whether a thread is the first one of a process that this process has started.
func isChild(thread uint32) bool {
	return unix.Waitid(unix.P_PID, int(thread), &unix.Siginfo{}, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil
}
