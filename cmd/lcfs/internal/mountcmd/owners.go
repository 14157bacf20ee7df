package mountcmd

import (
	"cmp"
	"os"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// applyOwners completes the options of the first mount with the membership's view of owners.
// Successors take it from the options, so a later join changes no running mount.
func (w *worker) applyOwners(m *membership.Membership) error {
	stored, err := m.ReadOwners()
	if err != nil {
		return err
	}
	if stored.IsPerson && w.HasTypedMaps {
		return cli.Fail("mount at "+w.point, membership.ErrMapsOfPerson, "")
	}
	w.Show.Owners = stored.WithMaps(w.Show.MapUsers, w.Show.MapGroups)
	areStored := slices.Equal(stored.MapUsers, w.Show.MapUsers) && slices.Equal(stored.MapGroups, w.Show.MapGroups)
	isTyped := w.HasTypedMaps && w.Show.Source == "" // /etc/fstab keeps its options
	if isTyped && !areStored && m.HasJoined() {
		w.say("lcfs: the pairs of --map-user and --map-group hold only for this mount; for all later commands, make them "+
			"settings in %s", settings.FilePath())
	}
	w.HasTypedMaps = false // a further try says nothing again
	if stored.IsPerson {
		_ = daemon.CloseMountPoint(w.point) // for the wait; prepareMountPoint reports a failure
	}
	return nil
}

// prepareMountPoint closes a person's bare mount point. Its owner can open it, and 'cp -a' does so.
// Nobody reads the warnings of a login, so a directory with files moves aside, where they stay
// visible.
func (w *worker) prepareMountPoint(m *membership.Membership) {
	if !w.Show.IsPerson {
		return
	}
	err := daemon.CloseMountPoint(w.point)
	if lcfs.KindOf(err) == lcfs.NotEmpty {
		if !isPlaceOfPerson(m.Dir, w.point) {
			return // the checks have warned
		}
		aside := w.point + "-not-in-volume-" + time.Now().Format("2006-01-02_15.04.05")
		if err := os.Rename(w.point, aside); err != nil {
			warnOfHiddenFiles(w.messages, w.point)
			return
		}
		w.say("lcfs: warning: programs wrote to %s while nothing was mounted; their files are in %s now", w.point, aside)
		err = cmp.Or(os.Mkdir(w.point, 0o700), daemon.CloseMountPoint(w.point))
	}
	if err != nil {
		w.say("lcfs: warning: %s will take files while nothing is mounted: %s", w.point, cli.Reason(cli.WithoutPath(err)))
	}
}

// isPlaceOfPerson reports whether the membership in dir is a person's, and has joined at point.
func isPlaceOfPerson(dir, point string) bool {
	if dir == "" {
		return false
	}
	owners, _ := fs.ReadOwners(dir) // applyOwners reports an error
	return owners.IsPerson && slices.Contains(membership.ListMountPoints(dir), point)
}
