package servercmd

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/master"
	"lcfs/pkg/lcfs"
)

// preflight describes a server that is about to start, in order to find and explain reasons why it
// cannot.
type preflight struct {
	role  lcfs.Role
	dirs  []string
	ports map[string]string // HOST:PORT by flag name, for the ports that the server must have
	// inFile says that the user can change a port only in the settings file, not with a flag.
	inFile bool
}

func masterPreflight(c master.Config) *preflight {
	return &preflight{role: lcfs.RoleMaster, dirs: []string{c.Dir},
		ports: map[string]string{"listen": c.Listen, "http": c.HTTP}}
}

func chunkserverPreflight(c chunkserver.Config) *preflight {
	return &preflight{role: lcfs.RoleChunkserver, dirs: c.Disks,
		ports: map[string]string{"listen": c.Listen, "http": c.HTTP}}
}

// explainFailure says why the server did not start or has ended. If the server's data cannot be
// found, the remedy must not be to create a new server: the disk may only be unmounted.
func (b *preflight) explainFailure(err error) error {
	what, help := "run "+b.role.String(), "'lcfs "+b.role.String()+" --help'"
	var other *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &other) && other.Op == "listen":
		return b.listenError(what, other)
	case errors.Is(err, os.ErrPermission) && !cli.IsRoot():
		command := "chown -R " + cli.UserName(os.Geteuid())
		for _, dir := range b.dirs {
			command += " " + cli.QuoteForShell(dir)
		}
		return cli.Fail(what, err, cli.PermissionRemedy(err)+", or give this user the directory: "+command)
	case lcfs.KindOf(err) == lcfs.Exist && b.role == lcfs.RoleChunkserver:
		return cli.Fail(what, err, "a disk stays with its chunkserver: start that chunkserver with the disk, or name an empty directory")
	case lcfs.KindOf(err) != lcfs.NotFound || b.role == lcfs.RoleMaster && master.Exists(b.dirs[0]):
		return cli.Fail(what, err, "")
	}
	what = "start " + b.role.String()
	for _, dir := range b.dirs {
		if err := settings.RefuseUnmountedDisk(dir); err != nil {
			return cli.Fail(what, err, "")
		}
	}
	if b.role == lcfs.RoleChunkserver && slices.ContainsFunc(b.dirs, chunkserver.Exists) {
		return cli.Fail(what, errors.New("none of its disks has its identity, which lcfs 0.5 keeps only on the first one"),
			"mount that disk; if it is lost, see 'Replace one server' in docs/12-repair.md")
	}
	option := map[lcfs.Role]string{lcfs.RoleMaster: "--data-dir", lcfs.RoleChunkserver: "--disk"}[b.role]
	return cli.Fail(what, fmt.Errorf("%s has no %s's data", strings.Join(b.dirs, " or "), b.role),
		"if the data exists, mount its disk or give the right "+option+"; "+help+
			" says how to create a new server, and what to do if the data is lost")
}

// checkNewServer refuses to create a server where it could not run, or on a disk that is not
// mounted.
func (b *preflight) checkNewServer(what string) error {
	for _, dir := range b.dirs {
		if info, err := os.Stat(dir); err == nil && !info.IsDir() {
			return cli.Fail(what, fmt.Errorf("%s is not a directory", dir), "choose a directory")
		}
		if err := settings.RefuseUnmountedDisk(dir); err != nil {
			return cli.Fail(what, err, "")
		}
	}
	for _, addr := range b.ports {
		if addr == "" {
			continue
		}
		l, err := net.Listen("tcp", addr)
		if at := (*net.OpError)(nil); errors.As(err, &at) {
			return b.listenError(what, at)
		} else if err == nil {
			l.Close()
		}
	}
	return nil
}

// listenError returns the error for an address at which the server cannot listen.
func (b *preflight) listenError(what string, err *net.OpError) error {
	if err.Addr == nil { // the name does not resolve to an address
		return cli.Fail(what, err, "correct the address")
	}
	_, port, _ := net.SplitHostPort(err.Addr.String())
	option := ""
	for name, addr := range b.ports {
		if _, p, _ := net.SplitHostPort(addr); p == port {
			if option = " with --" + name; b.inFile {
				option = fmt.Sprintf(" with %s.%s in %s", settings.UnitOf(b.role), name, settings.FilePath())
			}
		}
	}
	if errors.Is(err, unix.EADDRINUSE) {
		return cli.Fail(what, fmt.Errorf("port %s is taken%s", port, describePortOwner(port)),
			"stop the process that has it, or choose another port"+option)
	}
	return cli.Fail(what, fmt.Errorf("listen at %s: %w", err.Addr, cli.InnermostError(err)), "choose another address"+option)
}

// describePortOwner names the process that listens on a TCP port, if this user may see it in
// proc(5).
func describePortOwner(port string) string {
	var n uint16
	_, _ = fmt.Sscan(port, &n)
	local, socket := fmt.Sprintf(":%04X", n), ""
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		b, _ := os.ReadFile(table)
		for line := range strings.Lines(string(b)) {
			const listens = "0A"
			if f := strings.Fields(line); len(f) > 9 && strings.HasSuffix(f[1], local) && f[3] == listens {
				socket = "socket:[" + f[9] + "]"
			}
		}
	}
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is well-formed
	for _, fd := range open {
		if target, err := os.Readlink(fd); err == nil && target == socket {
			process := filepath.Dir(filepath.Dir(fd))
			name, _ := os.ReadFile(filepath.Join(process, "comm"))
			return fmt.Sprintf(" by %s, process %s", cmp.Or(strings.TrimSpace(string(name)), "a program"),
				filepath.Base(process))
		}
	}
	return ""
}
