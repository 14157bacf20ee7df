package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
)

// Another user can take control of a process that runs as that user. So root limits its time and
// its output.
const (
	userLimit  = 2 * time.Minute
	userOutput = 64 << 10 // bytes
)

// replaceForUsers runs `lcfs mount --replace --all` as each other user who has a mount, because a
// mount takes requests only from its own user. It reports whether all commands have succeeded.
func replaceForUsers(cmd *cobra.Command) (ok bool) {
	ok = true
	for _, uid := range slices.Compact(slices.Sorted(maps.Values(daemon.Points()))) {
		if uid == os.Geteuid() {
			continue
		}
		said, err := replaceAsUser(cmd.Context(), uid)
		for line := range strings.Lines(said) {
			fmt.Fprintf(cmd.OutOrStdout(), "as %s: %s\n", cli.UserName(uid), cli.Escape(strings.TrimSuffix(line, "\n")))
		}
		if err != nil {
			ok = false
			cli.Report(cmd.ErrOrStderr(), cli.Fail("replace the workers of the mounts of "+cli.UserName(uid), cli.WithoutPath(err),
				"that user can run 'lcfs mount --replace --all'"))
		}
	}
	return ok
}

// replaceAsUser runs the command as a user, and returns its output. The process gets nothing of
// root's: no terminal, no open files, no groups, no keys and no environment. It finds the mounts by
// their abstract sockets.
func replaceAsUser(ctx context.Context, uid int) (said string, err error) {
	const noGroup = 65534
	self, err := os.Executable()
	if err = errors.Join(err, closeCallersFilesOnExec()); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, userLimit)
	defer cancel()
	var out cappedText
	run := exec.CommandContext(ctx, self, "mount", "--replace", "--all")
	run.Dir, run.Env, run.Stdout, run.Stderr, run.WaitDelay = "/", []string{}, &out, &out, time.Second
	run.SysProcAttr = &syscall.SysProcAttr{Setsid: true,
		Credential: &syscall.Credential{Uid: uint32(uid), Gid: noGroup}}
	err = runWithoutKeys(run)
	return string(out), err
}

// runWithoutKeys runs a command with an empty session keyring. A process inherits that keyring from
// the thread that starts it, and may use its keys under any user id.
func runWithoutKeys(run *exec.Cmd) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so that no other goroutine gets the changed thread
		err := leaveSessionKeyring()
		// If the kernel or a container's filter allows no keyrings, the process has none either.
		if err == nil || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) {
			err = run.Run()
		}
		done <- err
	}()
	return <-done
}

// leaveSessionKeyring gives the calling thread a new session keyring, which has no name.
func leaveSessionKeyring() error {
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	return os.NewSyscallError("leave the session keyring", err)
}

// cappedText keeps the first userOutput bytes that are written to it.
type cappedText []byte

func (c *cappedText) Write(p []byte) (int, error) {
	*c = append(*c, p[:min(len(p), userOutput-len(*c))]...)
	return len(p), nil
}
