package mountcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/process"
)

// runHolder makes this process the holder of a mount. The worker gets the same command line and
// standard input. runHolder returns only if it has given up; otherwise the
// process ends as its last worker did.
func (o *mountOptions) runHolder(cmd *cobra.Command) error {
	holder.SetName(holder.Name)
	process.LiftLimits(io.Discard) // the checks warn
	cfg := holder.Config{Command: counterpartCommand(holder.HolderFDFlag), Background: o.readyFD > 0,
		Log: process.NewLog(cmd), Room: process.CgroupRoom,
		Started: func() {
			if o.readyFD > 0 {
				unix.Close(o.readyFD)
			}
			_ = os.Chdir("/") // keep no other filesystem busy
		}}
	if m := process.Manager(); m != nil {
		cfg.Manager = m.Conn
	}
	var status syscall.WaitStatus
	var err error
	if o.workerFD > 0 {
		status, err = holder.Adopt(cmd.Context(), cfg, o.workerFD)
	} else {
		status, err = holder.Run(cmd.Context(), cfg)
	}
	if err != nil {
		return cli.Fail("hold the mount", err, "see the log, then mount again")
	}
	exitWithStatus(status)
	return nil
}

// exitWithStatus ends this process with the status of another.
func exitWithStatus(status syscall.WaitStatus) {
	const signalled = 128
	if !status.Signaled() {
		os.Exit(status.ExitStatus())
	}
	sig := status.Signal()
	// Package signal cannot remove Go's own handler, which would print a stack dump.
	var defaultAction [4]uint64 // struct sigaction
	const maskSize = 8
	runtime.LockOSThread()
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(sig), uintptr(unsafe.Pointer(&defaultAction)), 0,
		maskSize, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), sig)
	os.Exit(signalled + int(sig))
}

// counterpartCommand returns a function that makes the command line of this process's counterpart.
func counterpartCommand(flag string) func(fd int) []string {
	args := slices.DeleteFunc(slices.Clone(os.Args), func(arg string) bool {
		return strings.HasPrefix(arg, "--"+holder.HolderFDFlag+"=") || strings.HasPrefix(arg, "--"+holder.WorkerFDFlag+"=")
	})
	return func(fd int) []string { return withFlags(args, fmt.Sprintf("--%s=%d", flag, fd)) }
}

// connectHolder connects a worker to its holder. From then on the context of cmd also ends if the
// holder was told to stop, and messages for the service manager go through the holder, because the
// manager listens only to the process that it has started.
func connectHolder(cmd *cobra.Command, fd int) (link *holder.Link, done func(), err error) {
	holder.SetName(filepath.Base(os.Args[0]))
	if link, err = holder.Connect(fd); err != nil {
		return nil, nil, cli.Fail("reach the holder of the mount", err, "")
	}
	if link.Greeting.Service {
		process.ReachManagerThrough(link)
	}
	ctx, stop := context.WithCancel(cmd.Context())
	if link.Greeting.Stop {
		stop()
	}
	forget := context.AfterFunc(ctx, link.Stopping)
	cmd.SetContext(ctx)
	if link.Greeting.Background {
		go link.KeepHeld(counterpartCommand(holder.WorkerFDFlag), process.NewLog(cmd))
	}
	return link, func() {
		forget()
		stop()
	}, nil
}

// withFlags returns a command line with more flags, which go in front of a "--".
func withFlags(args []string, flags ...string) []string {
	end := len(args)
	if i := slices.Index(args, "--"); i > 0 {
		end = i
	}
	return slices.Concat(args[:end], flags, args[end:])
}
