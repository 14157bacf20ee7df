package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// DeclareMaps declares --map-user and --map-group.
func DeclareMaps(cmd *cobra.Command, to *fs.Owners) {
	f := cmd.Flags()
	f.Var(idMapValue{&to.MapUsers}, "map-user", "the volume's user STORED is this machine's user LOCAL, as in 1000:1001")
	f.Var(idMapValue{&to.MapGroups}, "map-group", "like --map-user, for a group")
}

// HasTypedMaps reports whether the command line has one of these options.
func HasTypedMaps(cmd *cobra.Command) bool {
	return settings.OnCommandLine(cmd, "map-user") || settings.OnCommandLine(cmd, "map-group")
}

// ErrMapsOfPerson refuses these options for a person's key. Such a key ignores the settings with
// their names, which may be meant for another volume.
var ErrMapsOfPerson = lcfs.WithRemedy(errors.New("a person sees all files as their own, so no owner needs a map"),
	"leave out --map-user and --map-group")

// CheckGuest refuses a command that must not accept an invitation, and would use it up.
func CheckGuest(cmd *cobra.Command, i pki.Invitation) error {
	switch {
	case i.IsForPerson && cli.IsRoot():
		return cli.Fail(accepting, errors.New("it is for a person, and all files would appear as root's"),
			"run the command without sudo; for root, get an invitation without a name")
	case i.IsForPerson && HasTypedMaps(cmd):
		return cli.Fail(accepting, ErrMapsOfPerson, "")
	}
	return nil
}

// ReadOwners returns how this machine treats the owners of files.
func (m *Membership) ReadOwners() (fs.Owners, error) {
	owners, err := fs.ReadOwners(m.Dir)
	return owners, cli.Fail("read the key's settings", err, "")
}

// KeepMaps stores the maps of a join for all later commands. The stored ones stay unless the join
// has others.
func (m *Membership) KeepMaps(given fs.Owners) error {
	stored, err := m.ReadOwners()
	if err != nil || !given.HasMaps() {
		return err
	}
	return m.saveOwners(stored.WithMaps(given.MapUsers, given.MapGroups))
}

func (m *Membership) saveOwners(owners fs.Owners) error {
	return cli.Fail("keep identity", owners.Save(m.Dir), "make the directory writable")
}

// admitWithOwners calls awaitAdmission, and makes this machine's view of owners follow its key's
// label. A new key gets the view of its invitation before the key can open anything. An admitted
// key becomes a person's only if the inviter still waits, and so renames it; it never stops being
// one.
func (m *Membership) admitWithOwners(ctx context.Context, i pki.Invitation, maps fs.Owners) error {
	stored, err := m.ReadOwners()
	if err != nil {
		return err
	}
	wanted, needsInviter := stored, false
	if stored.IsPerson != i.IsForPerson {
		isAdmitted, err := m.isAdmitted(ctx)
		if err != nil {
			return cli.Fail(accepting, err, "")
		}
		wanted.IsPerson, needsInviter = i.IsForPerson || isAdmitted, i.IsForPerson && isAdmitted
	}
	wanted = wanted.WithMaps(maps.MapUsers, maps.MapGroups)
	if needsInviter {
		if err := m.awaitAdmission(ctx, i, true); err != nil {
			return err
		}
		return m.saveOwners(wanted)
	}
	if err := m.saveOwners(wanted); err != nil {
		return err
	}
	return m.awaitAdmission(ctx, i, false)
}

// inheritOwners gives a new membership the view of owners that this machine has had of the volume
// in another cluster.
func (m *Membership) inheritOwners(volume lcfs.VolumeID) error {
	stateDir := filepath.Dir(m.Dir)
	for _, old := range append(listWithVolume(stateDir, volume), listEarlier(stateDir, volume)...) {
		if _, err := os.Lstat(filepath.Join(old.Dir, keydir.OwnersFile)); err == nil {
			return copyOwners(old.Dir, m.Dir)
		}
	}
	return nil
}

func copyOwners(from, to string) error {
	owners, err := fs.ReadOwners(from)
	if err != nil {
		return err
	}
	return owners.Save(to)
}

// idMapValue is the value of --map-user and --map-group. Each use of the flag adds pairs.
type idMapValue struct{ pairs *fs.IDMap }

// String returns the pairs as Set reads them.
func (v idMapValue) String() string {
	var list []string
	for _, p := range *v.pairs {
		list = append(list, fmt.Sprintf("%d:%d", p.Stored, p.Local))
	}
	return strings.Join(list, ",")
}

// Type returns the name of the value in the help.
func (v idMapValue) Type() string { return "STORED:LOCAL" }

// Set parses a list of pairs.
func (v idMapValue) Set(list string) error {
	for pair := range strings.SplitSeq(list, ",") {
		first, second, _ := strings.Cut(strings.TrimSpace(pair), ":")
		stored, err1 := strconv.ParseUint(first, 10, 32)
		local, err2 := strconv.ParseUint(second, 10, 32)
		if err1 != nil || err2 != nil {
			return errors.New("want the number in the volume and that on this machine, such as 1000:1001")
		}
		*v.pairs = append(*v.pairs, fs.IDPair{Stored: uint32(stored), Local: uint32(local)})
	}
	return v.pairs.Check()
}
