package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/notify"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	volume "lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/master"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// departure is one run of 'lcfs cluster leave'. cluster_leave_check.go fills it, and changes
// nothing.
type departure struct {
	machine machinePlan // has the directories from the settings
	dirs    []*host.ServerDir
	keyDirs []string // this user's memberships in the cluster
	// spared has the roles whose service and settings belong to a local volume.
	spared map[lcfs.Role]bool
	risks  []string // the refusals that --force has overruled
	notes  []string // for the end
	report departureReport
}

type departureReport struct {
	Servers  []string `json:"servers"`
	Erased   []string `json:"erased"`   // directories
	Keys     []string `json:"keys"`     // the directories in which the keys are now
	Kept     []string `json:"kept"`     // files that no server has made
	Settings []string `json:"settings"` // that are comments now
}

func clusterLeaveCommand(newRoot func() *cobra.Command) *cobra.Command {
	d := &departure{spared: map[lcfs.Role]bool{}, report: departureReport{Servers: []string{}, Erased: []string{},
		Keys: []string{}, Kept: []string{}, Settings: []string{}}}
	cmd := &cobra.Command{
		Use: "leave", Short: "Delete the cluster's data from this machine, so that it can start over",
		Long: `Stops this machine's master and chunkserver, and deletes their data and your disk cache. Afterwards the machine can join
or create a cluster. Unmount first, and take the machine out with 'lcfs cluster remove NAME' on a master: the command
refuses unless the masters say that the machine is out. It also refuses if a restore has replaced this machine's master,
and the new masters may lack changes of that one.

The volume's key is moved aside, never deleted. A local volume stays, and so does each file that no server has made. If
the command is interrupted, run it again.

To destroy a cluster with all its files, unmount everywhere, and run 'lcfs cluster leave --force' on each machine. A script
needs --yes as well.`,
		Example: "  lcfs cluster leave",
		Args:    cli.ExactArgs(0, "no arguments ('lcfs cluster remove NAME' takes out another machine)"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			d.machine.cmd, d.machine.newRoot = cmd, newRoot
			if err := d.leaveCluster(cmd.Context()); err != nil {
				return suggestResume(cli.Fail("leave the cluster", err, ""))
			}
			switch {
			case d.machine.asJSON:
				return cli.PrintJSON(cmd.OutOrStdout(), d.report)
			case len(d.dirs)+len(d.keyDirs) == 0:
				cli.PrintSuccess(cmd, "There is nothing to leave: no server of a cluster is in %s or %s.",
					d.machine.master.Dir, d.machine.chunks.Disks[0])
				if cli.IsRoot() && os.Getenv("SUDO_USER") != "" {
					d.note("If you mount without sudo, run this without sudo, too.")
				}
			default:
				cli.PrintSuccess(cmd, "This machine has left the cluster, and can join or create one.")
			}
			printList(cmd, d.notes...)
			return nil
		},
	}
	cli.DeclareYes(cmd)
	cmd.Flags().StringSliceVar(&d.machine.given.disks, "disk", nil, "directory for chunks that the settings do not name")
	cmd.Flags().StringVar(&d.machine.given.masterDir, "master-dir", "",
		"directory of a master that the settings do not name")
	cmd.Flags().BoolVar(&d.machine.force, "force", false,
		"delete the data although the cluster still needs it, or cannot be asked")
	cmd.Flags().BoolVar(&d.machine.asJSON, "json", false, "print JSON")
	return cmd
}

// quoteLeaveCommand returns the command that erases the directories of this plan.
func (p *machinePlan) quoteLeaveCommand() string {
	line := "lcfs cluster leave"
	if dir := p.given.masterDir; dir != "" {
		line += " --master-dir " + cli.QuoteForShell(dir)
	}
	for _, dir := range p.given.disks {
		line += " --disk " + cli.QuoteForShell(dir)
	}
	if strings.Contains(line, "'") {
		return line
	}
	return "'" + line + "'"
}

// leaveCluster keeps an order in which a repetition finds the rest of the work: the settings name
// the directories, and the directories name the cluster whose key has to move.
func (d *departure) leaveCluster(ctx context.Context) error {
	if err := d.machine.readFlags(); err != nil {
		return err
	}
	if !cli.IsRoot() && settings.HasServices() {
		return lcfs.WithRemedy(errors.New("only root can stop the services"), "run 'sudo lcfs cluster leave'")
	}
	unlock, err := d.machine.lockAndReadSettings()
	if err != nil {
		return err
	}
	defer unlock()
	defer func() {
		for _, dir := range d.dirs {
			dir.Close()
		}
	}()
	for _, step := range []func(context.Context) error{d.findServers, d.findKeys, d.refuseLateChanges,
		d.refuseMembers, d.refuseMounts, d.confirmPlan, d.endLoginMounts, d.stopServers, d.clearCache, d.moveKeys,
		d.eraseDirs, d.endOffsiteSchedules, d.endNotify, d.resetSettings} {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (d *departure) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

func (d *departure) confirmPlan(context.Context) error {
	if len(d.dirs)+len(d.keyDirs)+len(d.risks) == 0 {
		return nil
	}
	cmd, risk := d.machine.cmd, "This machine cannot mount the volume afterwards."
	cmd.PrintErrln("To leave the cluster:")
	for _, dir := range d.dirs {
		printList(cmd, fmt.Sprintf("%s stops, and its data in %s is deleted.", dir.Server, dir.Path))
		risk = "This cannot be undone."
	}
	for _, dir := range d.keyDirs {
		printList(cmd, "The key in "+dir+" is moved aside.")
		if files, err := volume.ListUnsent(filepath.Join(dir, keydir.UnsentDir)); len(files) > 0 || err != nil {
			printList(cmd, "Unsent changes go with that key and never reach the volume, unless you mount it first.")
		}
		if hasRootKey(dir) {
			printList(cmd, "That key made the volume. No other key lets machines in.")
		}
	}
	for _, why := range d.risks {
		printList(cmd, "--force goes on although "+why+".")
		risk = "The cluster may stop. If this machine has the last copy, this destroys all files of the volume."
	}
	return confirmRisk(cmd, risk, len(d.risks) > 0)
}

func hasRootKey(dir string) bool {
	k, err := keys.ReadFile(filepath.Join(dir, membership.KeyFile))
	return err == nil && k.HasRoot()
}

// endLoginMounts turns this user's mount points into ordinary directories again.
func (d *departure) endLoginMounts(ctx context.Context) error {
	if cli.IsRoot() { // refuseMounts knows root's units
		return nil
	}
	for _, dir := range d.keyDirs {
		for _, point := range membership.ListMountPoints(dir) {
			if unit := systemd.LoginMount(point); unit.IsEnabled() {
				if err := cmp.Or(unit.Stop(ctx), unit.Disable(ctx)); err != nil {
					return lcfs.WithRemedy(err, "run this in a login session of your own, without su or sudo")
				}
				d.note("A login no longer mounts %s.", point)
			}
			daemon.ReopenMountPoint(point)
		}
	}
	return nil
}

// stopServers stops the servers for good.
func (d *departure) stopServers(ctx context.Context) error {
	for _, role := range slices.Backward(settings.ServerRoles) {
		unit := settings.UnitOf(role)
		if cli.IsRoot() && d.hasServer(role) && (systemd.Enabled(unit) || systemd.Running(ctx, unit)) {
			if err := systemd.Stop(ctx, unit); err != nil {
				return err
			}
		}
	}
	for _, step := range []func(*host.ServerDir) error{(*host.ServerDir).Lock, (*host.ServerDir).Mark} {
		for _, dir := range d.dirs {
			if err := step(dir); err != nil {
				return cli.Fail("erase "+dir.Path, err, "")
			}
		}
	}
	return nil
}

// hasServer reports whether the service of a role has to stop. With --force, its disks may be gone.
func (d *departure) hasServer(role lcfs.Role) bool {
	return d.machine.force && !d.spared[role] ||
		slices.ContainsFunc(d.dirs, func(dir *host.ServerDir) bool { return dir.Role == role })
}

// clearCache deletes the cached files, which the key would still open. A cache that cannot be
// cleared does not keep the machine in the cluster.
func (d *departure) clearCache(context.Context) error {
	if len(d.keyDirs) == 0 {
		return nil
	}
	mount, err := settings.OfService(d.machine.cmd, "mount")
	if err != nil {
		return err
	}
	dir, err := settings.ExpandHome(cmp.Or(os.Getenv("LCFS_CACHE_DIR"), mount("cache-dir")))
	if err == nil {
		_, err = volume.ClearCache(dir)
	}
	if err != nil {
		d.note("The disk cache stays (%v): run 'lcfs cache clear'.", err)
	}
	return nil
}

// moveKeys moves each membership into a directory of its own, which can serve as a --state-dir.
func (d *departure) moveKeys(context.Context) error {
	stateDir := d.machine.stateDir
	for _, dir := range d.keyDirs {
		aside, err := "", fs.ErrExist
		for n := 1; errors.Is(err, fs.ErrExist); n++ {
			aside = filepath.Join(stateDir, fmt.Sprint("left-", n))
			err = os.Mkdir(aside, 0o700)
		}
		to := filepath.Join(aside, filepath.Base(dir))
		if err == nil {
			err = disk.SyncDir(stateDir)
		}
		if err == nil {
			err = errors.Join(os.Rename(dir, to), disk.SyncDir(aside), disk.SyncDir(stateDir))
		}
		if err != nil {
			return cli.Fail("move the key in "+dir, err, "")
		}
		d.report.Keys = append(d.report.Keys, to)
		d.machine.say("The key is in %s now.", cli.Escape(to)) // at once, as a later step may fail
		if hasRootKey(to) {
			d.note("The key made the volume, so keep it while the volume or a backup exists: %s prints a copy. To use it "+
				"here again, move it back before you join.", cli.QuoteCommand("lcfs key recovery --state-dir", aside))
		} else if len(d.dirs) == 0 {
			d.note("The key opens the volume until 'lcfs key remove LABEL' runs on the machine that made the volume.")
		}
	}
	return nil
}

func (d *departure) eraseDirs(ctx context.Context) error {
	line, files := cli.NewProgressLine(d.machine.cmd.ErrOrStderr()), 0
	defer line.Clear()
	for _, dir := range d.dirs {
		kept, err := dir.Erase(func() error {
			if files++; files%100 == 0 {
				line.Show("%d files deleted", files)
			}
			return ctx.Err()
		})
		if err != nil {
			return cli.Fail("erase "+dir.Path, err, "repair the disk or unmount it, and run this again")
		}
		d.report.Erased, d.report.Kept = append(d.report.Erased, dir.Path), append(d.report.Kept, kept...)
		if len(kept) > 0 {
			d.note("%s keeps files that no server has made, such as %q. A new server needs an empty directory.",
				dir.Path, kept[0])
		}
	}
	return nil
}

// endOffsiteSchedules ends the schedules whose master is erased. Their credentials stay, as the
// copies may be all that is left.
func (d *departure) endOffsiteSchedules(ctx context.Context) error {
	all, _ := destination.ListSaved() // a broken file makes no copies
	if len(all) == 0 || len(d.dirs) == 0 && len(d.machine.kept) == 0 {
		return nil
	}
	for _, s := range all {
		if s.Every == 0 || master.Exists(s.DataDir) || master.Exists(filepath.Join(s.DataDir, "master")) {
			continue
		}
		s.Every = 0
		if err := s.Save(); err != nil {
			return err
		}
		d.note("This machine sends no more copies to %s: add it on another master. "+
			"'lcfs offsite remove %s' deletes its settings and credentials here.", s.Address, s.Name)
	}
	_, err := destination.UpdateTimer(ctx)
	return err
}

// endNotify ends the watcher of the cluster that the machine leaves, as no master would answer it.
func (d *departure) endNotify(ctx context.Context) error {
	s, unset := notify.Load()
	own := s.Cluster.MasterDir
	if unset != nil || len(d.dirs)+len(d.keyDirs) == 0 || own != "" && master.Exists(own) {
		return nil //nolint:nilerr // no watcher can start, or it has a local volume
	}
	d.note("This machine calls for help no more: run 'lcfs notify set' on another server.")
	return notify.TurnOff(ctx)
}

// resetSettings undoes savePlan. It spares the settings of a machine that is yet to join.
func (d *departure) resetSettings(context.Context) error {
	if len(d.dirs) == 0 && len(d.machine.kept) == 0 {
		return nil
	}
	for _, role := range settings.ServerRoles {
		if d.spared[role] {
			continue
		}
		lines, err := host.DisableSettings(settings.FilePath(), settings.UnitOf(role),
			"data-dir", "disk", "fast-disk", "advertise", "zone", "standby", "id")
		if err != nil {
			return cli.Fail("change the settings", err, "")
		}
		d.report.Settings = append(d.report.Settings, lines...)
		for _, line := range lines {
			d.note("%s no longer sets %s", settings.FilePath(), line)
		}
	}
	for _, path := range []string{seatPath(), rolesPath()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return disk.SyncDir(settings.ConfigDir())
}
