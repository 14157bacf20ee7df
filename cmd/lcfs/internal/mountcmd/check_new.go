package mountcmd

import (
	"fmt"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/platform"
)

// refuseNewVolume refuses to create a new volume if the user probably means an existing one.
func (o *mountOptions) refuseNewVolume(cmd *cobra.Command) error {
	hasMaster := master.Exists(filepath.Join(o.dataDir, "master"))
	if !hasMaster {
		if err := settings.RefuseUnmountedDisk(o.dataDir); err != nil {
			return cli.Fail("mount at "+o.point, err, "")
		}
	}
	// package embedded refuses a directory that has only a part of a volume
	isNew := !hasMaster && !embedded.Exists(o.dataDir) && !chunkserver.Exists(embedded.Disk(o.dataDir))
	if isNew && isAtLogin() {
		return cli.Fail("mount at "+o.point, errNoKeyAtLogin,
			"join with "+cli.QuoteCommand("lcfs mount --join -", o.point)+", or run "+quoteUnitCommand("disable", o.point))
	}
	if isNew {
		if err := o.refuseAbsentDisk(); err != nil {
			return err
		}
	}
	isChosen := !isNew || cmd.Flags().Changed("data-dir")
	if isChosen && o.blank != "--join" {
		return nil
	}
	if err := o.refuseBesideOwnMemberships(); err != nil || !cli.IsRoot() {
		return err
	}
	return o.refuseBesideUsersMemberships()
}

// refuseAbsentDisk refuses a data directory that has had a volume on another filesystem.
func (o *mountOptions) refuseAbsentDisk() error {
	name, records := membership.FindAbsentDisk(o.stateDir, o.dataDir)
	if len(records) == 0 {
		return nil
	}
	command := "rm"
	for _, path := range records[1:] {
		command += " " + cli.QuoteForShell(path)
	}
	return cli.Fail("mount at "+o.point,
		fmt.Errorf("the disk of the volume in %s is missing (it was %s)", o.dataDir, name),
		"mount that disk, or give the volume's new place with --data-dir; to begin with a new, empty volume, run "+
			cli.QuoteCommand(command, records[0])+", and mount again")
}

// refuseBesideOwnMemberships refuses a new volume if this user has joined a cluster, or has given
// an empty --join or --master.
func (o *mountOptions) refuseBesideOwnMemberships() error {
	var remedies []string
	for _, masters := range membership.MastersOfJoinedClusters(o.stateDir) {
		flags := membership.FormatMountFlags(o.stateDir, "", masters)
		remedies = append(remedies, cli.QuoteCommand("lcfs mount "+flags, o.point))
	}
	for _, name := range settings.ListVolumes(o.stateDir) {
		flags := membership.FormatMountFlags(settings.VolumeDir(o.stateDir, name), name, nil)
		remedies = append(remedies, cli.QuoteCommand("lcfs mount "+flags, o.point))
	}
	if o.blank == "" && len(remedies) == 0 {
		return nil
	}
	why := "this machine has joined a cluster, and without --master this would make a new volume"
	if len(settings.ListVolumes(o.stateDir)) > 0 {
		why = "this machine has joined a further volume, and without --volume this would make a new one"
	}
	if o.blank != "" {
		why = o.blank + " is empty"
	}
	own := cli.QuoteCommand("lcfs mount", o.point)
	if len(remedies) > 0 {
		own = o.formatLocalMount()
	}
	return &cli.Failure{What: "mount at " + o.point, Why: why, Status: cli.ExitFailure,
		Remedy: "type " + strings.Join(append(remedies, own), " or ") + ", which has a volume of its own"}
}

func (o *mountOptions) formatLocalMount() string {
	return cli.QuoteCommand("lcfs mount --data-dir "+cli.QuoteForShell(o.dataDir), o.point)
}

// refuseBesideUsersMemberships refuses root a new volume if a user at hand has joined a cluster.
func (o *mountOptions) refuseBesideUsersMemberships() error {
	for _, u := range listUsersAtHand(o.point) {
		if membership.HasUserJoined(u.HomeDir) {
			return cli.Fail("mount at "+o.point,
				fmt.Errorf("%s has joined a cluster, but root has no key of its own, and would get a new, empty volume",
					u.Username),
				"run 'lcfs key invite' on the machine that made the volume, and "+
					cli.QuoteCommand("lcfs mount --join -", o.point)+" here as root; for a new local volume, type "+
					o.formatLocalMount())
		}
	}
	return nil
}

// listUsersAtHand returns the caller of sudo, the owner of the mount point, and the users who have
// mounts, without root. It opens no other user's home, which may lie on a server or be locked.
func listUsersAtHand(point string) (users []*user.User) {
	if caller, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil {
		users = append(users, caller)
	}
	ids := slices.Compact(slices.Sorted(maps.Values(daemon.Points())))
	if info, err := os.Stat(point); err == nil {
		owner, _ := platform.OwnerOf(info)
		ids = slices.Insert(ids, 0, owner)
	}
	for _, id := range ids {
		if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
			users = append(users, u)
		}
	}
	return slices.DeleteFunc(users, func(u *user.User) bool { return u.Uid == "0" })
}
