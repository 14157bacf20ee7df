package caller

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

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

// readCalls maps each system call that reads a file's pages to the index of its descriptor
// argument.
var readCalls = map[int]int{unix.SYS_READ: 0, unix.SYS_PREAD64: 0, unix.SYS_READV: 0, unix.SYS_PREADV: 0,
	unix.SYS_PREADV2: 0, unix.SYS_SENDFILE: 1, unix.SYS_SPLICE: 0, unix.SYS_COPY_FILE_RANGE: 0}

// IsReading reports whether a thread is blocked in a system call that reads the file. It returns
// false if this process may not inspect the thread.
func IsReading(thread uint32, ino lcfs.Ino, dev string) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
	var call int
	var fd [2]int
	if n, _ := fmt.Sscanf(string(b), "%d 0x%x 0x%x", &call, &fd[0], &fd[1]); n < 3 {
		return false
	}
	which, ok := readCalls[call]
	return ok && isFile(fmt.Sprintf("/proc/%d/fd/%d", thread, fd[which]), ino, dev)
}

// renameCalls has the numbers of rename, renameat and renameat2. Not every architecture has the
// first two.
var renameCalls = append(map[string][]int{"amd64": {82, 264}, "arm64": {38}}[runtime.GOARCH], unix.SYS_RENAMEAT2)

// MayBeRenaming reports whether a waiting thread is in a rename, or cannot be inspected.
func MayBeRenaming(thread uint32) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
	var call int
	_, err := fmt.Sscanf(string(b), "%d", &call)
	return err != nil || slices.Contains(renameCalls, call)
}

// linkCalls has the numbers of link and linkat. Not every architecture has the first.
var linkCalls = append(map[string][]int{"amd64": {86}}[runtime.GOARCH], unix.SYS_LINKAT)

// IsLinking reports whether a thread that waits for an answer is in a link. It returns false if
// this process may not inspect the thread.
func IsLinking(thread uint32) bool {
	for pause := 20 * time.Microsecond; pause < 3*time.Second; pause *= 2 {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
		var call int
		if n, _ := fmt.Sscanf(string(b), "%d", &call); n == 1 || err != nil {
			return n == 1 && slices.Contains(linkCalls, call)
		}
		time.Sleep(pause) // the thread needs a processor to block for the answer
	}
	return false
}
