package mountcmd

import (
	"slices"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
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
	if !stored.IsPerson {
		return nil
	}
	// The checks have warned of files that are there already.
	if err := daemon.CloseMountPoint(w.point); err != nil && lcfs.KindOf(err) != lcfs.NotEmpty {
		w.say("lcfs: warning: %s will take files while nothing is mounted: %s", w.point, cli.Reason(cli.WithoutPath(err)))
	}
	return nil
}
