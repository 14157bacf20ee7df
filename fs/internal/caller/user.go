package caller

import (
	"math"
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

// forFiles is the index of the filesystem's id in the lines Uid and Gid of a thread's status.
const forFiles = 3

// userInProc is like UserOf, but slower.
func userInProc(thread uint32) uint32 {
	if uids := readStatus(strconv.Itoa(int(thread))).ids("Uid"); len(uids) > forFiles {
		return uids[forFiles]
	}
	return NoID
}

// GroupsOf returns the groups with which a thread uses files, or none if they are unknown.
func GroupsOf(thread uint32) []uint32 {
	status := readStatus(strconv.Itoa(int(thread)))
	gids := status.ids("Gid")
	if len(gids) <= forFiles || ActsForOthers(thread) {
		return nil
	}
	return append(status.ids("Groups"), gids[forFiles])
}

// ids returns the users or groups in a line of the status.
func (s threadStatus) ids(name string) (ids []uint32) {
	for field := range strings.FieldsSeq(s[name]) {
		id, err := strconv.ParseUint(field, 10, 32)
		if err != nil {
			return nil
		}
		ids = append(ids, uint32(id))
	}
	return ids
}

// ActsForOthers reports whether a thread may use other credentials than those that UserOf finds.
// Threads of the kernel and workers of io_uring do.
func ActsForOthers(thread uint32) bool {
	const ioWorker, kernelThread = 0x10, 0x200000 // PF_IO_WORKER, PF_KTHREAD
	flags, err := strconv.ParseUint(statField(int(thread), 9), 10, 32)
	return err != nil || flags&(ioWorker|kernelThread) != 0
}
