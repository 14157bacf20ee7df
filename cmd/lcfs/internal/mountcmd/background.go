package mountcmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
)

// The background process ends its report to the starting process with one of these lines.
const (
	readyLine  = "\x00ready"
	failedMark = "\x00failed " // followed by the reason, on the same line
)

// keyMark begins a line of that report which asks for a protected key; see askStarter.
const keyMark = "\x00key "

// mountAndReport mounts in the background, and says which kind of volume that was.
func (o *mountOptions) mountAndReport(cmd *cobra.Command) error {
	mount := o.mountInBackground
	if o.personsKey != nil {
		mount = o.mountNowAndAtLogin
	} else if o.isJobOfLoginUnit(cmd) {
		mount = o.startLoginUnit
	}
	if err := mount(cmd); err != nil {
		return err
	}
	o.warnOfOverlap(cmd)
	if o.Show.Source != "" { // mount(8) reports no success
		return nil
	}
	switch {
	case o.isCopy():
		cli.PrintSuccess(cmd, "Mounted the offsite copy at %s", o.point)
	case o.Volume != "":
		cli.PrintSuccess(cmd, "Mounted the volume %s at %s", o.Volume, o.point)
	case o.hasOwnCluster():
		cli.PrintSuccess(cmd, "Mounted the local volume of %s at %s", o.dataDir, o.point)
	default:
		cli.PrintSuccess(cmd, "Mounted the cluster's volume at %s", o.point)
	}
	o.warnIfUnwritable(cmd)
	return nil
}

// mountInBackground starts this program again as a holder, and returns when its worker has mounted.
// If a process already runs on the same data directory, that process mounts instead.
func (o *mountOptions) mountInBackground(cmd *cobra.Command) error {
	if os.Getpid() == 1 {
		return cli.UsageError(cmd, "the container would end with this command, and the mount with it: add -f")
	}
	if o.hasOwnCluster() {
		if done, err := o.attachToRunning(cmd.Context(), cmd); done {
			return err
		}
	}
	checked, err := o.encode()
	if err != nil {
		return cli.Fail("start in the background", err, "")
	}
	log, err := openLog(o.point)
	if err != nil {
		return err
	}
	defer log.Close()
	self, err := os.Executable()
	if err != nil {
		return cli.Fail("start in the background", err, "")
	}
	r, w, err := os.Pipe()
	if err != nil {
		return cli.Fail("start in the background", err, "")
	}
	defer r.Close()
	process.Manager() // clears NOTIFY_SOCKET: the child is not the service
	if err := closeCallersFilesOnExec(); err != nil {
		return cli.Fail("start in the background", err, "")
	}
	scope, mounted := o.orderShutdown(cmd)
	args := slices.Concat(scope, []string{self}, withFlags(os.Args, "--foreground", "--ready-fd", "3")[1:])
	child := exec.Command(args[0], args[1:]...)
	child.ExtraFiles, child.Stderr = []*os.File{w}, log
	input, err := child.StdinPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		return cli.Fail("start in the background", err, "")
	}
	defer input.Close()
	w.Close()
	_, _ = input.Write(checked) // awaitReady reports a process that has ended
	if err := o.awaitReady(cmd, child, input, r, log.Name()); err != nil {
		return err
	}
	mounted()
	return nil
}

// closeCallersFilesOnExec keeps child processes from inheriting the files that the caller of this
// process left open. The process behind the mount outlives the caller, so it would keep holding the
// lock of a job or the end of a pipe.
func closeCallersFilesOnExec() error {
	const firstFile = 3 // exec.Cmd replaces the standard streams
	open, err := os.ReadDir("/proc/self/fd")
	for _, entry := range open {
		if fd, bad := strconv.Atoi(entry.Name()); bad == nil && fd >= firstFile {
			unix.CloseOnExec(fd)
		}
	}
	return err
}

// awaitReady prints the messages of the background process until that process is ready or has
// failed.
func (o *mountOptions) awaitReady(cmd *cobra.Command, child *exec.Cmd, input io.WriteCloser, r *os.File,
	log string) error {
	// a signal to this process must end the child, too; only Ctrl-C reaches both by itself
	defer context.AfterFunc(cmd.Context(), func() { _ = child.Process.Signal(syscall.SIGTERM) })()
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if lines.Text() == readyLine {
			return child.Process.Release()
		}
		if why, ok := strings.CutPrefix(lines.Text(), failedMark); ok {
			return &cli.Failure{What: why, Status: cli.ExitFailure, Cause: child.Wait()}
		}
		if path, ok := strings.CutPrefix(lines.Text(), keyMark); !ok {
			cmd.PrintErrln(lines.Text())
		} else if err := o.sendKey(cmd.Context(), input, path); err != nil {
			_ = child.Wait() // it fails without the key
			return err
		}
	}
	return cli.Fail("mount at "+o.point, fmt.Errorf("the background process has ended: %w", child.Wait()), "see "+log)
}

// openLog opens the log of the mounts at point. It appends, because a process may still write to
// the log, and the log shows why the last mount ended. A long log is renamed to NAME.old first.
func openLog(point string) (*os.File, error) {
	const long = 8 << 20
	if err := os.MkdirAll(settings.LogDir(), 0o700); err != nil {
		return nil, cli.Fail("open log", err, "make the directory writable")
	}
	path := filepath.Join(settings.LogDir(), "mount-"+strings.ReplaceAll(strings.Trim(point, "/"), "/", "-")+".log")
	if info, err := os.Stat(path); err == nil && info.Size() > long {
		if err := os.Rename(path, path+".old"); err != nil {
			return nil, cli.Fail("put the old log aside", cli.WithoutPath(err), "remove "+path)
		}
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	return f, cli.Fail("open log", err, "make the file writable")
}

// orderShutdown prepares a background mount for the shutdown of the machine. The mount's process
// must be started with the command line in scope, which may be empty. The caller calls mounted once
// the mount is there. A failure only causes a warning, because the mount works all the same.
func (o *mountOptions) orderShutdown(cmd *cobra.Command) (scope []string, mounted func()) {
	caller := systemd.FindCaller()
	if caller == systemd.Unmanaged || caller == systemd.Service {
		return nil, func() {}
	}
	m := systemd.Mount{Point: o.point, Dirs: []string{o.stateDir}, Network: o.netdev}
	if o.hasOwnCluster() {
		m.Dirs = append(m.Dirs, o.dataDir)
	}
	lines := settings.ReadFstab()
	if i := slices.IndexFunc(lines, func(l systemd.Line) bool { return l.Point == o.point }); i >= 0 {
		m.Network = lines[i].Network()
		if !m.Network && !o.hasOwnCluster() {
			cmd.PrintErrf("lcfs: the line for %s in /etc/fstab mounts a cluster without the option _netdev, so the "+
				"next boot can fail; add _netdev to the line, then run 'systemctl daemon-reload'\n", o.point)
		}
	} else if caller == systemd.Session && !o.hasOwnCluster() {
		m.Network = true
	}
	warn := func(err error) {
		if err != nil && cmd.Context().Err() == nil {
			cmd.PrintErrf("lcfs: tell systemd of the mount at %s: %v; unmount it before you shut the machine down\n",
				o.point, err)
		}
	}
	scope, err := m.Scope(cmd.Context())
	warn(err)
	byMount8 := o.netdev && o.Show.Source != ""
	if m.Network && byMount8 && caller == systemd.Session {
		// mount(8) records _netdev only afterwards. If systemd sees the mount before that, it may
		// keep the order of a local mount, which makes a cycle at shutdown.
		warn(m.MarkNetwork(cmd.Context(), o.Show.Source))
	}
	return scope, func() {
		if m.Network && !byMount8 {
			warn(m.MarkNetwork(cmd.Context(), daemon.Source(o.point)))
		}
	}
}
