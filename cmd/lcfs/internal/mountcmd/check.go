package mountcmd

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
)

// checkAndMount reads the configuration, checks the mount, and calls mount once o.mountSettings is
// complete. If mount fails, it removes a mount point that it has created.
func (o *mountOptions) checkAndMount(cmd *cobra.Command, point string, mount func() error) (err error) {
	if err := settings.Configure(cmd); err != nil {
		return err
	}
	if err := o.parseSnapshots(cmd); err != nil {
		return err
	}
	if err := o.parseOffsite(cmd); err != nil {
		return err
	}
	if o.remount {
		return o.remountAt(cmd, point)
	}
	if !o.fake && makeMountPoint(point) {
		defer func() {
			if err != nil {
				_ = os.Remove(point)
			}
		}()
	}
	if o.point, err = resolveMountPoint(cmd.Context(), point); err != nil {
		return err
	}
	if err := o.check(cmd); err != nil || o.fake {
		return err
	}
	if err := o.confirmDoubtfulMount(cmd); err != nil {
		return err
	}
	if o.Join != "" {
		if o.Join, err = membership.ReadTokenOrInvitation(cmd.Context(), o.Join); err != nil {
			return err
		}
	}
	if pki.IsInvitation(o.Join) {
		if err := o.acceptInvitation(cmd); err != nil {
			return err
		}
	}
	if !isPlaceOfPerson(o.identityDir, o.point) { // see prepareMountPoint
		warnOfHiddenFiles(cmd.ErrOrStderr(), o.point)
	}
	o.Verbose, _ = cmd.Flags().GetBool("verbose")
	o.HasTypedMaps = membership.HasTypedMaps(cmd)
	switch {
	case o.offsite.mountsCopy:
		return o.mountCopy(cmd, mount)
	case o.offsite.arg != "":
		return o.mountWithFallback(cmd, mount)
	}
	return mount()
}

// confirmDoubtfulMount asks before a mount that is valid, but seldom meant.
func (o *mountOptions) confirmDoubtfulMount(cmd *cobra.Command) error {
	unattended := o.foreground || o.Show.Source != ""
	switch outer := daemon.MountAround(o.point); {
	case o.offsite.mountsCopy:
	case outer != "" && (o.Volume != "" || o.keysFrom != ""):
		doubt := fmt.Sprintf("%s lies inside the mount %s. While it is unmounted, programs write their files into "+
			"the outer volume, whose members can read them. Mount volumes beside one another.", o.point, outer)
		if !unattended {
			return cli.ConfirmDoubt(cmd, doubt)
		}
		cli.PrintWarning(cmd, "%s", doubt)
	case unattended || cmd.Flags().Changed("data-dir"):
	case outer != "":
		return cli.ConfirmDoubt(cmd, fmt.Sprintf("%s is a directory of the mount %s, so you can use it as it is. "+
			"This mounts a whole volume on top of it.", o.point, outer))
	case o.hasOwnCluster() && !embedded.Exists(o.dataDir) && !cli.IsRoot() && settings.HasServices():
		return cli.ConfirmRisk(cmd, "This makes a new, private volume. For the volume of this machine's cluster, use sudo, "+
			"or 'lcfs key invite' and 'lcfs mount --join - DIR'.")
	}
	return nil
}

// parseSnapshots reads --snapshots. restore-files has a flag of the same name, so a setting that is
// neither a switch nor a mistyped "off" names a directory for that command.
func (o *mountOptions) parseSnapshots(cmd *cobra.Command) error {
	switch on, ok := units.ParseSwitch(o.snapshots); {
	case ok:
		o.Show.NoSnapshots = !on
	case settings.OnCommandLine(cmd, "snapshots"), cli.NearestWord(o.snapshots, []string{"off"}) != "":
		return cli.UsageError(cmd, "--snapshots cannot be %q: want on or off", o.snapshots)
	case !strings.HasPrefix(o.snapshots, "."):
		cmd.PrintErrf("lcfs: warning: the setting snapshots is %q, not off, so the mount shows the snapshots\n", o.snapshots)
	}
	return nil
}

// check refuses a mount that cannot work, before anything is started.
func (o *mountOptions) check(cmd *cobra.Command) error {
	if o.memory != "" {
		var ok bool
		o.MemoryLimit, ok = units.ParseSize(o.memory, 1024)
		if !ok || o.MemoryLimit < process.LeastMemory || o.MemoryLimit == math.MaxInt64 {
			return cli.UsageError(cmd, "--memory-limit cannot be %q: want at least 64M, such as 512M or 2G", o.memory)
		}
	}
	if err := o.checkCache(cmd); err != nil {
		return err
	}
	if o.Replicas < 1 || o.Replicas > lcfs.MaxReplicas {
		return cli.UsageError(cmd, "--replicas cannot be %d: want 1 to %d", o.Replicas, lcfs.MaxReplicas)
	}
	if err := unix.Access("/dev/fuse", unix.R_OK|unix.W_OK); err != nil {
		return cli.Fail("use /dev/fuse", err,
			"as root run 'modprobe fuse; chmod 666 /dev/fuse'; a container has to be given the device")
	}
	if !cli.IsRoot() {
		if _, err := exec.LookPath("fusermount3"); err != nil {
			return cli.Fail("mount at "+o.point, errors.New("fusermount3 is missing"),
				"install the package fuse3; in a container, mount as root: --user 0")
		}
		if err := checkOwnMountPoint(o.point); err != nil {
			return cli.Fail("mount at "+o.point, err, "choose a directory that is yours")
		}
	}
	if err := settings.MakeAbsolute(&o.dataDir, &o.stateDir); err != nil {
		return err
	}
	process.LiftLimits(cmd.ErrOrStderr())
	if o.offsite.mountsCopy {
		return process.CheckFileSizeLimit("mount at " + o.point)
	}
	if err := o.chooseVolume(cmd); err != nil {
		return err
	}
	if o.keysFrom != "" {
		return o.useKeyDir(cmd.Context())
	}
	if err := o.skipJoin(cmd.Context()); err != nil {
		return err
	}
	if o.Volume != "" {
		return o.useFurtherVolume(cmd)
	}
	if err := o.useMachineCluster(cmd); err != nil {
		return err
	}
	if !o.hasOwnCluster() {
		return nil
	}
	if err := process.CheckFileSizeLimit("mount at " + o.point); err != nil {
		return err
	}
	if err := o.refuseNewVolume(cmd); err != nil {
		return err
	}
	if err := checkWritableDir(o.stateDir, "--state-dir"); err != nil {
		return err
	}
	return errors.Join(checkWritableDir(o.dataDir, "--data-dir"), refuseNestedDirs(o.point, o.dataDir))
}
