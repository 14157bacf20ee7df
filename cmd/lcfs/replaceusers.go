package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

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
		said, err := replaceAs(cmd.Context(), uid)
		for line := range strings.Lines(said) {
			fmt.Fprintf(cmd.OutOrStdout(), "as %s: %s\n", nameOf(uid), plain(strings.TrimSuffix(line, "\n")))
		}
		if err != nil {
			ok = false
			report(cmd.ErrOrStderr(), fail("replace the workers of the mounts of "+nameOf(uid), withoutPath(err),
				"that user can run 'lcfs mount --replace --all'"))
		}
	}
	return ok
}

// replaceAs runs the command as a user, and returns its output. The process gets nothing of root's:
// no terminal, no open files, no groups and no environment. It finds the mounts by their abstract
// sockets.
func replaceAs(ctx context.Context, uid int) (said string, err error) {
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
	err = run.Run()
	return string(out), err
}

// cappedText keeps the first userOutput bytes that are written to it.
type cappedText []byte

func (c *cappedText) Write(p []byte) (int, error) {
	*c = append(*c, p[:min(len(p), userOutput-len(*c))]...)
	return len(p), nil
}
