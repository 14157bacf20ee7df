package main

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

	"lcfs/cmd/lcfs/internal/holder"
)

// The hidden flags with which the processes behind a mount start each other. Holders and workers of
// earlier releases use them, too.
const (
	holderFlag = "holder-fd" // be a worker, whose holder is at this descriptor
	workerFlag = "worker-fd" // be the next holder of the worker at this descriptor
	probeFlag  = "probe"     // check that this program could replace a worker
)

// holderName is the name of a holder in ps and top. Its worker has the program's name.
const holderName = "lcfs-holder"

// runHolder makes this process the holder of a mount. The worker gets the same command line, and
// does all that the command line asks for. runHolder returns only if it has given up; otherwise the
// process ends as its last worker did.
func (o *mountOptions) runHolder(cmd *cobra.Command) error {
	holder.SetName(holderName)
	liftLimits(io.Discard) // the worker warns
	cfg := holder.Config{Command: counterpartCommand(holderFlag), Background: o.readyFD > 0, Log: newLog(cmd),
		Room: processRoom,
		Started: func() {
			if o.readyFD > 0 {
				unix.Close(o.readyFD)
			}
			_ = os.Chdir("/") // keep no other filesystem busy
		}}
	if m := managerOf(); m != nil {
		cfg.Manager = m.conn
	}
	var status syscall.WaitStatus
	var err error
	if o.workerFD > 0 {
		status, err = holder.Adopt(cmd.Context(), cfg, o.workerFD)
	} else {
		status, err = holder.Run(cmd.Context(), cfg)
	}
	if err != nil {
		return fail("hold the mount", err, "see the log, then mount again")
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
		return strings.HasPrefix(arg, "--"+holderFlag+"=") || strings.HasPrefix(arg, "--"+workerFlag+"=")
	})
	return func(fd int) []string { return withFlags(args, fmt.Sprintf("--%s=%d", flag, fd)) }
}

// runWorker makes this process the first worker of its holder, or a successor.
func (o *mountOptions) runWorker(cmd *cobra.Command, point string) error {
	holder.SetName(filepath.Base(os.Args[0]))
	if err := o.connectHolder(); err != nil {
		return fail("reach the holder of the mount", err, "")
	}
	ctx, stop := context.WithCancel(cmd.Context())
	if o.link.Greeting.Stop {
		stop()
	}
	defer stop()
	defer context.AfterFunc(ctx, o.link.Stopping)()
	cmd.SetContext(ctx)
	if o.link.Greeting.Background {
		go o.link.KeepHeld(counterpartCommand(workerFlag), newLog(cmd))
	}
	if o.link.Greeting.Takeover == nil {
		err := o.start(cmd, point)
		o.link.End() // not deferred: after a panic the mount needs a successor
		return err
	}
	s, err := o.resume(cmd)
	if err != nil {
		o.link.Failed(oneLine(err))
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
		reachManagerThrough(o.link)
	}
	return err
}
