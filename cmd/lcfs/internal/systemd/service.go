package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// CheckServices refuses a machine on which the units cannot run.
func CheckServices(ctx context.Context, units ...string) error {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // sd_booted(3)
		return lcfs.WithRemedy(errors.New("systemd does not run on this machine"),
			"see 'Without systemd' in docs/03-cluster.md")
	}
	for _, unit := range units {
		state, err := runSystemctl(ctx, "show", "--property=LoadState", "--value", unit)
		switch {
		case err != nil:
			return err
		case state == "masked":
			return lcfs.WithRemedy(fmt.Errorf("the service %s is masked", unit), "run 'systemctl unmask %s'", unit)
		case state != "loaded":
			return lcfs.WithRemedy(fmt.Errorf("systemd has no service %s (%s)", unit, state),
				"install the package of lcfs, which scripts/package makes")
		}
	}
	return nil
}

// Running reports whether a unit is active, or on its way into or out of that state.
func Running(ctx context.Context, unit string) bool {
	state, _ := runSystemctl(ctx, "show", "--property=ActiveState", "--value", unit)
	return state != "" && state != "inactive" && state != "failed"
}

// Enabled reports whether a service starts at boot. It works early in the boot, too.
func Enabled(unit string) bool {
	_, err := os.Lstat("/etc/systemd/system/multi-user.target.wants/" + unit + ".service")
	return err == nil
}

// Start enables a unit, and returns when the unit is ready. With restart, a unit that runs starts
// again, and so reads its settings.
func Start(ctx context.Context, unit string, restart bool) error {
	if _, err := runSystemctl(ctx, "enable", unit); err != nil {
		return err
	}
	verb := "start"
	if restart {
		verb = "restart"
	}
	if _, err := runSystemctl(ctx, verb, unit); err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return explainFailedStart(ctx, unit)
}

// explainFailedStart returns the reason why a unit has not started. manager has the option that
// chooses a user's manager, if any.
func explainFailedStart(ctx context.Context, unit string, manager ...string) error {
	if why, _ := runSystemctl(ctx, append(manager, "show", "--property=StatusText", "--value", unit)...); why != "" {
		return wire.RemoteError(lcfs.Other, why) // the process's own message
	}
	return lcfs.WithRemedy(errors.New("the service has failed"), "see 'journalctl %s %s'",
		strings.Join(append(manager, "-u"), " "), unit)
}

// Stop disables a unit, and returns when its process has ended.
func Stop(ctx context.Context, unit string) error {
	if _, err := runSystemctl(ctx, "disable", "--now", unit); err != nil {
		return err
	}
	// A chunkserver that was taken out has failed. For any other unit, this call may fail.
	_, _ = runSystemctl(ctx, "reset-failed", unit)
	return nil
}

// ListEnabledMounts returns the services of the package that mount a volume at boot.
func ListEnabledMounts() (units []string) {
	for _, pattern := range []string{"lcfs@*.service", "lcfs-s3.service"} {
		links, _ := filepath.Glob("/etc/systemd/system/*.wants/" + pattern) // the pattern is well-formed
		for _, link := range links {
			units = append(units, filepath.Base(link))
		}
	}
	return units
}

// NeededForSleep returns the services that a sleep waits for: systemd's own, and those that an
// administrator or a package has ordered before it.
func NeededForSleep(ctx context.Context) []string {
	sleeps := []string{"systemd-suspend.service", "systemd-hibernate.service", "systemd-hybrid-sleep.service",
		"systemd-suspend-then-hibernate.service"}
	// a machine without systemd has no such services
	before, _ := runSystemctl(ctx, append([]string{"show", "--property=After", "--value", "sleep.target"}, sleeps...)...)
	units := append(sleeps, "systemd-logind.service", "systemd-journald.service", "systemd-udevd.service",
		"dbus.service", "dbus-broker.service")
	for unit := range strings.FieldsSeq(before) {
		if strings.HasSuffix(unit, ".service") { // system.slice has all services
			units = append(units, unit)
		}
	}
	return units
}

func runSystemctl(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(said.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
