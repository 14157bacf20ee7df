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

// holderName is the name of a holder in ps and top. Its worker has the program's name.
const holderName = "lcfs-holder"

// runHolder makes this process the holder of a mount. The worker gets the same command line, and
// does all that the command line asks for. runHolder returns only if it has given up; otherwise the
// process ends as its last worker did.
func (o *mountOptions) runHolder(cmd *cobra.Command) error {
	holder.SetName(holderName)
	process.LiftLimits(io.Discard) // the worker warns
	cfg := holder.Config{Command: counterpartCommand(holder.HolderFDFlag), Background: o.readyFD > 0,
		Log:  process.NewLog(cmd),
		Room: process.CgroupRoom,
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

// runWorker makes this process the first worker of its holder, or a successor.
func (o *mountOptions) runWorker(cmd *cobra.Command, point string) error {
	holder.SetName(filepath.Base(os.Args[0]))
	if err := o.connectHolder(); err != nil {
		return cli.Fail("reach the holder of the mount", err, "")
	}
	ctx, stop := context.WithCancel(cmd.Context())
	if o.link.Greeting.Stop {
		stop()
	}
	defer stop()
	defer context.AfterFunc(ctx, o.link.Stopping)()
	cmd.SetContext(ctx)
	if o.link.Greeting.Background {
		go o.link.KeepHeld(counterpartCommand(holder.WorkerFDFlag), process.NewLog(cmd))
	}
	if o.link.Greeting.Takeover == nil {
		err := o.start(cmd, point)
		o.link.End() // not deferred: after a panic the mount needs a successor
		return err
	}
	s, err := o.resume(cmd)
	if err != nil {
		o.link.Failed(cli.OneLine(err))
		return err
	}
	err = s.Wait(ctx)
	o.link.End()
	return err
}

// connectHolder connects to the holder. Messages for the service manager go through the holder from
// then on, because the manager listens only to the process that it has started.
func (o *mountOptions) connectHolder() (err error) {
	if o.link, err = holder.Connect(o.holderFD); err == nil && o.link.Greeting.Service {
		process.ReachManagerThrough(o.link)
	}
	return err
}
