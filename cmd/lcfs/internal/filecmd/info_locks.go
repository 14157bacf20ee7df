package filecmd

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/internal/top"
)

// findLocks returns the locks on a file. If the mount does not tell them, isAnswered is false, and
// the result has only the reason.
func findLocks(path string) (all *top.FileLocks, isAnswered bool) {
	mount, below, err := daemon.MountOf(path)
	if err == nil {
		all, err = fs.ListLocks(filepath.Join(mount, below))
	}
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOTSUP):
		all = &top.FileLocks{Problem: "the mount runs a release that does not list locks"}
	case err != nil:
		all = &top.FileLocks{Problem: cli.OneLine(cli.InnermostError(err))}
	}
	all.Locks = append([]top.FileLock{}, all.Locks...) // not null in JSON
	return all, err == nil
}

// printLocks prints a line for each lock and each waiting request.
func printLocks(w io.Writer, all *top.FileLocks) {
	for _, l := range all.Locks {
		fmt.Fprintln(w, describeLock(l))
	}
	if all.More {
		fmt.Fprintln(w, "The file has further locks or waiting processes.")
	}
	if all.Problem != "" {
		fmt.Fprintf(w, "The file may have locks that are not listed: %s.\n", all.Problem)
	}
}

func describeLock(l top.FileLock) string {
	mount := cli.Escape(l.Place)
	switch {
	case l.Silent:
		mount += " (which is silent)"
	case l.ThisMount:
		mount += " (this mount)"
	}
	if l.State == top.Leased {
		return fmt.Sprintf("The mount %s has the lock lease (%s), so only its programs may hold locks.", mount, l.Kind)
	}
	process := fmt.Sprint("Process ", l.PID)
	if l.PID == 0 {
		process = "A process that the mount cannot see"
	}
	verb, mode := "holds", "a shared"
	if l.State == top.Waiting {
		verb = "waits for"
	}
	if l.Exclusive {
		mode = "an exclusive"
	}
	return fmt.Sprintf("%s on %s %s %s lock (%s) on %s.", process, mount, verb, mode, l.Kind, describeLockRange(l))
}

func describeLockRange(l top.FileLock) string {
	switch {
	case l.Length == 0 && l.Offset == 0:
		return "the whole file"
	case l.Length == 0:
		return fmt.Sprintf("all bytes from %d on", l.Offset)
	case l.Length == 1:
		return fmt.Sprint("byte ", l.Offset)
	}
	return fmt.Sprintf("bytes %d to %d", l.Offset, l.Offset+l.Length-1)
}
