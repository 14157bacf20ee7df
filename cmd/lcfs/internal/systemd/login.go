package systemd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

const userManager = "--user"

// LoginMount is a mount point for the user's unit lcfs@.service. The user's manager runs that unit
// from the first login to the last logout.
type LoginMount string

// Unit returns the name of the unit.
func (m LoginMount) Unit() string { return "lcfs@" + escapePath(string(m)) + ".service" }

// IsEnabled reports whether a login starts the unit. It needs no manager.
func (m LoginMount) IsEnabled() bool {
	config, err := os.UserConfigDir()
	if err == nil {
		_, err = os.Lstat(filepath.Join(config, "systemd/user/default.target.wants", m.Unit()))
	}
	return err == nil
}

// Check returns the reason why the user cannot run the unit now, or nil.
func (m LoginMount) Check(ctx context.Context) error {
	switch state, err := runSystemctl(ctx, userManager, "show", "--property=LoadState", "--value", m.Unit()); {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return errors.New("'systemctl --user' does not work in this session")
	case state != "loaded":
		return errors.New("systemd lacks the user's unit lcfs@.service, which the package of lcfs has")
	}
	return nil
}

// Enable lets each login start the unit.
func (m LoginMount) Enable(ctx context.Context) error {
	_, err := runSystemctl(ctx, userManager, "enable", m.Unit())
	return err
}

// Disable undoes Enable. A running mount goes on.
func (m LoginMount) Disable(ctx context.Context) error {
	_, err := runSystemctl(ctx, userManager, "disable", m.Unit())
	return err
}

// Start returns when the unit has mounted, or its first try has failed.
func (m LoginMount) Start(ctx context.Context) error {
	if _, err := runSystemctl(ctx, userManager, "start", m.Unit()); err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return explainFailedStart(ctx, m.Unit(), userManager)
}

// Stop ends the mount, or the tries to mount.
func (m LoginMount) Stop(ctx context.Context) error {
	_, err := runSystemctl(ctx, userManager, "stop", m.Unit())
	return err
}
