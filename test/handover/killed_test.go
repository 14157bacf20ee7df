package handover

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// TestKilledHolderWaitsForPage kills both processes of a mount while the holder waits in the kernel
// for a page that a read has locked. Only an abort of the connection ends that wait. `lcfs umount`
// must do that, also if the mount has left its mount point, and must spare a living holder. If the
// kernel lets SIGKILL end the wait, the connection ends with the holder.
func TestKilledHolderWaitsForPage(t *testing.T) {
	if !kernelNamesConnections() {
		t.Skip("the kernel does not tell which FUSE connection a process holds")
	}
	if rerunInChild(t) {
		return
	}
	t.Run("in place", func(t *testing.T) { killBlockedHolder(t, false) })
	t.Run("detached", func(t *testing.T) { killBlockedHolder(t, true) })
}

func killBlockedHolder(t *testing.T, detached bool) {
	m := newCluster(t, 1).mount(0)
	worker, writer := m.worker(), m.blockHolder()
	copies := m.copyDescriptors("/dev/fuse")
	closeCopies := sync.OnceFunc(func() {
		for _, fd := range copies {
			unix.Close(fd)
		}
	})
	defer closeCopies()
	connection := copies[0]
	_ = m.command(m.binary, "umount", t.TempDir()).Run() // fails, after it has looked for killed holders
	if isAborted(t, connection) {
		t.Fatal("lcfs umount has aborted the connection of a living holder")
	}
	isKillable := strings.Contains(blockedSyscalls(m.holder), "invalidate_inode_pages2_range_killable")
	if isKillable {
		closeCopies() // or they would keep the connection after the holder's end
	}
	if detached {
		must(t, unix.Unmount(m.point, unix.MNT_DETACH))
	}

	must(t, unix.Kill(m.holder, unix.SIGKILL))
	_ = unix.Kill(worker, unix.SIGKILL) // it may have died with the holder
	m.awaitEnd(worker)
	umount := m.command(m.binary, "umount", m.point)
	umount.Stderr = os.Stderr
	must(t, umount.Start())
	m.awaitEnd(umount.Process.Pid)
	if err := umount.Wait(); err != nil && !detached {
		t.Errorf("lcfs umount: %v", err)
	}
	if !isKillable && !isAborted(t, connection) { // no wait, in which a command of another test would do it
		t.Fatal("lcfs umount has left the connection")
	}
	m.awaitEnd(m.holder)
	if writer.Wait() == nil {
		t.Error("a write has succeeded that no worker has answered")
	}
}

func isAborted(t *testing.T, connection int) bool {
	poll := []unix.PollFd{{Fd: int32(connection)}}
	_, err := unix.Poll(poll, 0)
	if err != unix.EINTR { // a signal counts only if the connection has no error
		must(t, err)
	}
	return poll[0].Revents&unix.POLLERR != 0
}

// kernelNamesConnections reports whether the kernel is Linux 6.16 or later.
func kernelNamesConnections() bool {
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	var major, minor int
	_, _ = fmt.Sscanf(string(release), "%d.%d", &major, &minor)
	return major > 6 || major == 6 && minor >= 16
}

// blockHolder makes the holder wait for a page of a new file, and returns the program whose write
// waits for the holder. A stopped process holds each step, so no timeout can undo one.
func (m *mount) blockHolder() (writer *exec.Cmd) {
	const lastPage = 1 << 20
	t, path := m.t, m.point+"/file"
	var page []byte
	must(t, withFile(path, unix.O_RDWR|unix.O_CREAT, func(fd int) (err error) {
		// A mapping needs no descriptor, which each child process would hang in closing.
		page, err = unix.Mmap(fd, lastPage, 1, unix.PROT_READ, unix.MAP_PRIVATE)
		// The first answer with the new size may need the holder, so it has to come now.
		return errors.Join(err, writeNew(fd), unix.Ftruncate(fd, lastPage+1),
			unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t)))
	}))
	m.abortAtEnd()

	// For an append, the worker asks the holder to drop the file's last page.
	resume := m.stopHolder()
	writer = m.command("sh", "-c", `echo >>"$0"`, path)
	must(t, writer.Start())
	m.awaitQueuedInvalidation()

	m.ArmStall(t, "fuse.answer.read")
	must(t, unix.Madvise(page, unix.MADV_WILLNEED))
	m.AwaitStall(t, "fuse.answer.read")
	resume()
	cluster.Wait(t, "the holder to wait for the page", func() error {
		if calls := blockedSyscalls(m.holder); !strings.Contains(calls, "fuse_reverse_inval_inode") {
			return errors.New("it is in these calls:" + calls)
		}
		return nil
	})
	return writer
}

// abortAtEnd aborts the mount's connection when the test ends, so that a failure leaves no process
// that cannot be killed.
func (m *mount) abortAtEnd() {
	var stat unix.Stat_t
	control := m.t.TempDir()
	must(m.t, errors.Join(unix.Stat(m.point, &stat), unix.Mount("fusectl", control, "fusectl", 0, "")))
	// The path would not do: the kernel gives the number of an ended connection to the next mount.
	abort, err := os.OpenFile(fmt.Sprint(control, "/", unix.Minor(stat.Dev), "/abort"), os.O_WRONLY, 0)
	must(m.t, errors.Join(err, unix.Unmount(control, unix.MNT_DETACH)))
	m.t.Cleanup(func() {
		_, _ = abort.WriteString("1")
		abort.Close()
	})
}

// awaitQueuedInvalidation waits until a request to drop pages lies in the socket of the stopped
// holder. A request to raise a size has the field "missing" behind its data.
func (m *mount) awaitQueuedInvalidation() {
	invalidation := regexp.MustCompile(`"kind":"notify"[^}]*"data":"[^"]*"}`)
	cluster.Wait(m.t, "a notification for the holder", func() error {
		var queued []byte
		for _, socket := range m.copyDescriptors("socket:") {
			queued = append(queued, peekPackets(socket)...)
			unix.Close(socket)
		}
		if !invalidation.Match(queued) {
			return fmt.Errorf("its sockets have %q", queued)
		}
		return nil
	})
}

// copyDescriptors returns copies of the holder's descriptors whose link in /proc has a prefix.
func (m *mount) copyDescriptors(prefix string) (copies []int) {
	process, err := unix.PidfdOpen(m.holder, 0)
	must(m.t, err)
	defer unix.Close(process)
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.holder))
	for _, path := range paths {
		if link, _ := os.Readlink(path); strings.HasPrefix(link, prefix) {
			number, _ := strconv.Atoi(filepath.Base(path))
			fd, err := unix.PidfdGetfd(process, number, 0)
			must(m.t, err)
			copies = append(copies, fd)
		}
	}
	return copies
}

// peekPackets returns all packets that lie in a socket, and leaves them there.
func peekPackets(socket int) (all []byte) {
	_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_PEEK_OFF, 0) // each peek goes on behind the last
	for packet := make([]byte, 4096); ; {
		n, _, err := unix.Recvfrom(socket, packet, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		if err != nil || n == 0 {
			return all
		}
		all = append(all, packet[:n]...)
	}
}
