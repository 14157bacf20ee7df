//go:build linux && !portable

package platform

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Native reports whether this build has all of lcfs, with the system calls of Linux.
const Native = true

// System names the system whose rules for file names hold, as runtime.GOOS does.
const System = "linux"

// BootTime is CLOCK_BOOTTIME, which goes on while the machine is suspended.
func BootTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("clock_gettime: " + err.Error()) // cannot fail on Linux since 2.6.39
	}
	return time.Duration(ts.Nano())
}

// SleepThread sleeps for less than a second, without Go's scheduler.
func SleepThread(d time.Duration) { _ = unix.Nanosleep(&unix.Timespec{Nsec: int64(d)}, nil) }

// ReadUmask avoids umask(2), which would change the mask under other goroutines.
func ReadUmask() (mask uint32) {
	status, _ := os.ReadFile("/proc/self/status")
	_, value, _ := strings.Cut(string(status), "\nUmask:")
	if _, err := fmt.Sscanf(value, "%o", &mask); err != nil {
		return 0o077 // without /proc, new files are private
	}
	return mask
}

// StopThread stops the process with a signal to the calling thread.
func StopThread() {
	runtime.LockOSThread() // if another thread got the signal, this one could run on
	defer runtime.UnlockOSThread()
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP)
}

// LimitUnacknowledged makes a TCP socket fail if sent bytes stay unacknowledged for d.
func LimitUnacknowledged(socket uintptr, d time.Duration) {
	_ = unix.SetsockoptInt(int(socket), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}

// ReadTCPState asks the kernel about a TCP socket.
func ReadTCPState(socket uintptr) TCPState {
	info, err := unix.GetsockoptTCPInfo(int(socket), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || info.Min_rtt == math.MaxUint32 {
		return TCPState{}
	}
	return TCPState{time.Duration(info.Min_rtt) * time.Microsecond,
		time.Duration(max(info.Rtt, info.Rcv_rtt)) * time.Microsecond, info.Rcv_ooopack}
}

// PollReadable waits in a system call until a socket has bytes, or d has passed.
func PollReadable(socket uintptr, d time.Duration) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(socket), Events: unix.POLLIN}}, int(d.Milliseconds()))
	return n > 0
}

// SendHead sends bytes that wait in the socket for those of SendFile.
func SendHead(socket uintptr, head []byte) (int, error) {
	return unix.SendmsgN(int(socket), head, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
}

// SendFile is sendfile(2).
func SendFile(socket, file uintptr, off *int64, n int) (int, error) {
	return unix.Sendfile(int(socket), int(file), off, n)
}

// EncodeRights returns the control message that carries a descriptor over a local socket.
func EncodeRights(fd uintptr) []byte { return unix.UnixRights(int(fd)) }

// ParseRights returns the descriptors in such a message.
func ParseRights(control []byte) (all []int) {
	messages, _ := unix.ParseSocketControlMessage(control) // after an error there are none
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m) // likewise
		all = append(all, fds...)
	}
	return all
}

// ReadCached reads only bytes that are in the page cache, and fails with EAGAIN for others.
func ReadCached(file uintptr, dst []byte, off int64) (int, error) {
	return unix.Preadv2(int(file), [][]byte{dst}, off, unix.RWF_NOWAIT)
}

// Prefetch asks the page cache to read a range.
func Prefetch(file uintptr, off, size int64) {
	_ = unix.Fadvise(int(file), off, size, unix.FADV_WILLNEED)
}

// Evict asks the page cache to drop a range.
func Evict(file uintptr, off, size int64) { _ = unix.Fadvise(int(file), off, size, unix.FADV_DONTNEED) }

// SyncData makes the content and the size of a file durable.
func SyncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// CreateUnnamed creates a file without a name, with mode 0600, on the filesystem of dir.
func CreateUnnamed(dir string) (*os.File, error) {
	return os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
}

// CanLink reports whether LinkUnnamed can work: it needs /proc.
func CanLink(f *os.File) bool {
	_, err := os.Stat(pathInProc(f))
	return err == nil
}

// LinkUnnamed gives a name to a file of CreateUnnamed.
func LinkUnnamed(f *os.File, name string) error {
	return unix.Linkat(unix.AT_FDCWD, pathInProc(f), unix.AT_FDCWD, name, unix.AT_SYMLINK_FOLLOW)
}

func pathInProc(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// CreateMemoryFile creates a private file in memory that cannot shrink: a mapping beyond the end of
// a shortened file would kill the process.
func CreateMemoryFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("lcfs", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "shared memory")
	_, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_SEAL)
	if err = errors.Join(err, f.Chmod(0o600)); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// MapShared maps a part of a file, and keeps that part out of core dumps.
func MapShared(f *os.File, off int64, size int) ([]byte, error) {
	b, err := unix.Mmap(int(f.Fd()), off, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err == nil {
		_ = unix.Madvise(b, unix.MADV_DONTDUMP) // package main forbids core dumps, too
	}
	return b, err
}

// Unmap ends a mapping of MapShared.
func Unmap(b []byte) { _ = unix.Munmap(b) }

// ReleasePages frees the memory behind a part of such a mapping. Other memory stays as it is.
func ReleasePages(b []byte) { _ = unix.Madvise(b, unix.MADV_REMOVE) }

// DiscardInput drops the text that waits at a terminal.
func DiscardInput(terminal *os.File) {
	_ = unix.IoctlSetInt(int(terminal.Fd()), unix.TCFLSH, unix.TCIFLUSH)
}
