package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"lcfs/pkg/rundir"
)

// A process with mounts listens at RUNDIR/PID-KEY.sock. Mounts outlive a user's RUNDIR, which is
// removed at logout, and cron and sudo do not pass on its location. So a user's process also
// listens at the abstract address @lcfs-UID/PID-KEY.sock, which is in no directory and lives as
// long as the process. Any user can bind or connect to such an address, so both sides ask the
// kernel for the peer's user.

// ErrRunDir means that the run directory would let another user pose as this user's processes.
var ErrRunDir = rundir.ErrShared

// listenSockets returns at least one listener, and the socket file to remove at the end.
func listenSockets(name string) (all []net.Listener, file string, err error) {
	file = filepath.Join(rundir.Path(), name)
	l, err := listenFile(file)
	if err == nil {
		all = append(all, l)
	}
	if os.Geteuid() != 0 {
		if l, abstractErr := net.Listen("unix", abstractDir()+name); abstractErr == nil {
			all, err = append(all, ownOnly{l.(*net.UnixListener)}), nil
		}
	}
	return all, file, err
}

func listenFile(path string) (net.Listener, error) {
	if err := os.MkdirAll(rundir.Path(), 0o700); err != nil {
		return nil, err
	}
	if err := rundir.CheckOwner(); err != nil {
		return nil, err
	}
	_ = os.Remove(path) // left by an earlier process with the same id
	l, err := net.Listen("unix", path)
	if err == nil {
		err = os.Chmod(path, 0o600)
	}
	return l, err
}

// withDescriptor calls use with the descriptor of a listener from listenSockets.
func withDescriptor(l net.Listener, use func(fd int) error) error {
	raw, err := l.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = use(int(fd)) })
	return errors.Join(controlErr, err)
}

// socketFile returns the path at which a socket listens, or "" for an abstract address.
func socketFile(f *os.File) string {
	addr, _ := unix.Getsockname(int(f.Fd()))
	if named, ok := addr.(*unix.SockaddrUnix); ok && !strings.HasPrefix(named.Name, "@") {
		return named.Name
	}
	return ""
}

func abstractDir() string { return fmt.Sprintf("@lcfs-%d/", os.Geteuid()) }

// listSockets lists the addresses of this user's processes with this key; "*" matches every key.
func listSockets(key string) (paths []string) {
	if rundir.CheckOwner() == nil { // otherwise the sockets there cannot be trusted
		// the pattern is well-formed
		paths, _ = filepath.Glob(filepath.Join(rundir.Path(), "*-"+key+".sock"))
	}
	if os.Geteuid() == 0 { // containers may share root's abstract names, but not its files
		return paths
	}
	b, _ := os.ReadFile("/proc/net/unix") // the last field of each line is the address
	for line := range strings.Lines(string(b)) {
		at := strings.Index(line, abstractDir())
		if at < 0 {
			continue
		}
		path := strings.TrimSpace(line[at:])
		if ok, _ := filepath.Match(abstractDir()+"*-"+key+".sock", path); ok {
			paths = append(paths, path)
		}
	}
	return paths
}

// dialControl connects to a process of this user.
func dialControl(ctx context.Context, path string) (net.Conn, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
	if err == nil && !peerIsThisUser(c) {
		c.Close()
		return nil, errors.New("another user has made " + path)
	}
	return c, err
}

// removeSocket removes the socket file of a dead process. It checks that the process is gone,
// because a starting process also refuses connections for a moment.
func removeSocket(path string) {
	if hasEnded(path) {
		_ = os.Remove(path)
	}
}

// hasEnded reports whether the process that has made a socket is gone.
func hasEnded(path string) bool {
	var pid int
	_, err := fmt.Sscanf(filepath.Base(path), "%d-", &pid)
	return err == nil && unix.Kill(pid, 0) == unix.ESRCH
}

// ownOnly is a listener that accepts only connections of this user.
type ownOnly struct{ *net.UnixListener }

func (l ownOnly) Accept() (net.Conn, error) {
	for {
		c, err := l.UnixListener.Accept()
		if err != nil || peerIsThisUser(c) {
			return c, err
		}
		c.Close()
	}
}

// readPeer asks the kernel who is at the other end. It returns nil if that fails.
func readPeer(c net.Conn) (peer *unix.Ucred) {
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil
	}
	if controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); controlErr != nil || err != nil {
		return nil
	}
	return peer
}

// peerIsThisUser reports whether the peer runs as this user, according to the kernel.
func peerIsThisUser(c net.Conn) bool {
	const nobody = 65534
	peer := readPeer(c)
	if peer == nil {
		return false
	}
	if peer.Uid == nobody { // in a user namespace, all unmapped users appear as nobody
		b, _ := os.ReadFile("/proc/self/uid_map")
		if strings.Join(strings.Fields(string(b)), " ") != "0 0 4294967295" {
			return false
		}
	}
	return int(peer.Uid) == os.Geteuid()
}
