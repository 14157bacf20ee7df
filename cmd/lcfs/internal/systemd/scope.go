package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// scopeLimit is how long a mount waits for its scope. systemd starts a scope after the units that
// come before it, and network-online.target may never finish.
const scopeLimit = 30 * time.Second

// Caller is the kind of unit in which this process runs.
type Caller int

// The callers of a mount.
const (
	// Unmanaged means that this process cannot ask systemd for units, or systemd cannot see its
	// mounts: the user is not root, no systemd runs, or the process has its own mount namespace.
	Unmanaged Caller = iota
	// Service is a system service. Its author decides when its processes end.
	Service
	// MountUnit is a mount unit, usually that of a line in /etc/fstab.
	MountUnit
	// Session is a login session or another scope. A shutdown ends its processes at once.
	Session
)

// FindCaller returns the kind of unit in which this process runs.
func FindCaller() Caller {
	_, err := os.Stat("/run/systemd/system") // sd_booted(3)
	ours, _ := os.Readlink("/proc/self/ns/mnt")
	theirs, _ := os.Readlink("/proc/1/ns/mnt")
	if err != nil || os.Geteuid() != 0 || ours != theirs {
		return Unmanaged
	}
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return Unmanaged
	}
	return callerFromCgroups(string(groups))
}

// callerFromCgroups reads the text of /proc/PID/cgroup. The unit is the first name below the
// slices.
func callerFromCgroups(groups string) Caller {
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) < 3 || f[1] != "" && f[1] != "name=systemd" {
			continue
		}
		for name := range strings.SplitSeq(strings.TrimPrefix(f[2], "/"), "/") {
			switch {
			case strings.HasSuffix(name, ".slice"):
				continue
			case strings.HasSuffix(name, ".mount"):
				return MountUnit
			case strings.HasSuffix(name, ".service") && !strings.HasPrefix(name, "user@"): // user@ has the terminals
				return Service
			}
			break
		}
	}
	return Session
}

// Scope returns a command line that becomes the program in its further arguments, in a new scope.
// At shutdown the scope outlasts the mount unit and the sessions. If the mount is still busy then,
// the process gets SIGTERM while it can still reach its servers and disks.
//
// Scope tries the command line first, so that the caller can do without a scope after an error.
func (m Mount) Scope(ctx context.Context) (command []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, scopeLimit)
	defer cancel()
	properties := []string{"DefaultDependencies=no", "Conflicts=umount.target",
		"Before=umount.target " + quoteWords(m.Unit()), "RequiresMountsFor=" + quoteWords(withSymlinkTargets(m.Dirs)...)}
	if m.Network {
		properties = append(properties, "Before=remote-fs.target", "After=network.target network-online.target "+servers)
	} else {
		properties = append(properties, "Before=local-fs.target")
	}
	run := []string{"systemd-run", "--scope", "--quiet", "--collect", "--description=Process behind lcfs at " + m.Point}
	for _, property := range properties {
		run = append(run, "--property="+property)
	}
	// Newer versions stop a whole scope if the OOM killer ends one process, such as the worker.
	// Version 254 began to expand $ in arguments. Earlier versions refuse these options.
	newer := []string{"--property=OOMPolicy=continue", "--expand-environment=no"}
	for n := len(newer); n >= 0; n-- {
		run := slices.Concat(run, newer[:n])
		if err = runCommand(ctx, slices.Concat(run, []string{"--", "true"})...); err == nil {
			// a process id could come again while the scope lives, and a name must be unique
			return append(run, fmt.Sprintf("--unit=lcfs-mount-%d.scope", rand.Uint64()), "--"), nil
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, errors.New("systemd has not started a scope in time (see 'systemctl list-jobs')")
	}
	return nil, err
}

// MarkNetwork adds _netdev to a mount that mount(8) has not made. The kernel does not store that
// option; mount(8) keeps it in a table of its own, which systemd watches.
func (m Mount) MarkNetwork(ctx context.Context, source string) error {
	return runCommand(ctx, "mount", "--fake", "--internal-only", "--no-canonicalize", "--types=fuse.lcfs",
		"--options=_netdev", "--source="+source, "--target="+m.Point)
}

func runCommand(ctx context.Context, args ...string) error {
	if said, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", args[0], err, bytes.TrimSpace(said))
	}
	return nil
}
