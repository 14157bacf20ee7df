package caller

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// NoID stands for a uid or gid that is unknown. The kernel uses the same value in requests.
const NoID = math.MaxUint32

// UserOf returns the uid with which a thread uses files, or NoID.
func UserOf(thread uint32) uint32 {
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

// userInProc is like UserOf, but slower.
func userInProc(thread uint32) uint32 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	_, line, _ := strings.Cut(string(status), "\nUid:")
	var real, effective, saved, files uint32
	if _, err := fmt.Sscan(line, &real, &effective, &saved, &files); err != nil {
		return NoID
	}
	return files
}

// ActsForOthers reports whether a thread may use other credentials than those that UserOf finds.
// Threads of the kernel and workers of io_uring do.
func ActsForOthers(thread uint32) bool {
	const ioWorker, kernelThread = 0x10, 0x200000 // PF_IO_WORKER, PF_KTHREAD
	flags, err := strconv.ParseUint(statField(int(thread), 9), 10, 32)
	return err != nil || flags&(ioWorker|kernelThread) != 0
}
