package mountcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// isAtLogin reports whether the user's unit has started this process.
func isAtLogin() bool { return os.Getenv("LCFS_AT_LOGIN") != "" }

// quoteUnitCommand returns a command for the user's unit that mounts at point.
func quoteUnitCommand(verb, point string) string {
	return cli.QuoteCommand("systemctl --user "+verb, systemd.LoginMount(point).Unit())
}

// mountNowAndAtLogin makes a person's first mount. The user's unit makes it, which shows that the
// next login will work. If the unit cannot, the command mounts without it, and says so.
func (o *mountOptions) mountNowAndAtLogin(cmd *cobra.Command) error {
	why := o.checkLoginUnit(cmd)
	if why == nil {
		why = o.enableLoginUnit(cmd.Context())
	}
	if why == nil {
		cmd.PrintErrf("Each login mounts it, too; %s ends that.\n", quoteUnitCommand("disable", o.point))
		if os.Getenv("SSH_CONNECTION") != "" {
			cmd.PrintErrln("The mount ends with your last logout, unless you run 'loginctl enable-linger'.")
		}
		return nil
	}
	if cmd.Context().Err() != nil {
		return cli.Fail("mount at "+o.point, cmd.Context().Err(), "")
	}
	cli.PrintWarning(cmd, "the next login will not mount %s: %s; mount it by hand, or fix that and run %s", o.point,
		cli.Reason(why), quoteUnitCommand("enable", o.point))
	return o.mountInBackground(cmd)
}

// checkLoginUnit returns the reason why the unit cannot repeat a person's first mount, or nil.
func (o *mountOptions) checkLoginUnit(cmd *cobra.Command) error {
	switch option := findOptionForUnit(cmd, "join", "if-new", "volume"); { // the mount point gives the volume
	case option != "":
		return fmt.Errorf("the option --%s is no setting in %s", option, settings.FilePath())
	case o.personsKey.Keys.IsProtected():
		return errors.New("a service cannot ask for the key's passphrase")
	case !slices.Contains(membership.ListMountPoints(o.personsKey.Dir), o.point):
		return errors.New("another volume belongs there")
	}
	return systemd.LoginMount(o.point).Check(cmd.Context())
}

// findOptionForUnit returns an option of this command that the unit would lack, or "".
func findOptionForUnit(cmd *cobra.Command, needless ...string) string {
	for _, name := range settings.ListOwnFlags(cmd) {
		if name != "yes" && !slices.Contains(needless, name) {
			return name
		}
	}
	return ""
}

// enableLoginUnit starts the unit, and enables it if it has mounted the person's volume. The unit
// has another environment than this command, and perhaps other mounts.
func (o *mountOptions) enableLoginUnit(ctx context.Context) error {
	unit := systemd.LoginMount(o.point)
	err := unit.Start(ctx)
	if err != nil && os.Getenv("XDG_CONFIG_HOME") != "" {
		err = fmt.Errorf("the service may lack this shell's XDG_CONFIG_HOME, see environment.d(5) (%s)", cli.Reason(err))
	}
	if err == nil {
		p, _, missing := daemon.Serving(ctx, o.point)
		if missing != nil || !isSameDir(p.IdentityDir, o.personsKey.Dir) {
			err = errors.New("the service has not mounted this volume here")
		}
	}
	if err == nil {
		err = unit.Enable(ctx)
	}
	if err != nil {
		ctx = context.WithoutCancel(ctx)
		_ = cmp.Or(unit.Disable(ctx), unit.Stop(ctx)) // the mount that follows reports a unit that goes on
	}
	return err
}

// isJobOfLoginUnit reports whether an enabled unit would make the same mount as this command. A
// mount by hand would outlive the logout, and be in the unit's way at the next login.
func (o *mountOptions) isJobOfLoginUnit(cmd *cobra.Command) bool {
	unit := systemd.LoginMount(o.point)
	return unit.IsEnabled() && findOptionForUnit(cmd) == "" && unit.Check(cmd.Context()) == nil
}

func (o *mountOptions) startLoginUnit(cmd *cobra.Command) error {
	if err := systemd.LoginMount(o.point).Start(cmd.Context()); err != nil {
		return cli.Fail("mount at "+o.point, err, "see "+quoteUnitCommand("status", o.point))
	}
	if !daemon.Mounted(o.point) { // this command has its own mount namespace
		return o.mountInBackground(cmd)
	}
	return nil
}

// errNoKeyAtLogin refuses the user's unit a new volume.
var errNoKeyAtLogin = errors.New("this user has no key of a volume that belongs there")

// endHopelessTries gives an error the status after which the user's unit does not start again. The
// unit needs a key that works, and must not take the place of another mount. Any other cause may
// end by itself, as when a disk comes late.
func endHopelessTries(err error) error {
	f, isFailure := errors.AsType[*cli.Failure](err)
	if !isFailure || !isAtLogin() {
		return err
	}
	isShutOut := lcfs.KindOf(err) == lcfs.Unauthenticated && wire.FromMaster(err)
	lacksKey := errors.Is(err, errNoKeyAtLogin) || errors.Is(err, fs.ErrNoSlot)
	if isShutOut || lacksKey || errors.Is(err, errMounted) {
		f.Status = cli.ExitLeft
	}
	return err
}
