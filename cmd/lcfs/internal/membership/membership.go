package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/keydir"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// KeyFile holds this machine's keys for the volume. It lies beside identity.pem.
const KeyFile = keydir.KeyFile

// KeyringFile holds the last keyring that this machine saw: the list of members who can open the
// volume.
const KeyringFile = keydir.KeyringFile

// JoinedFile marks a cluster that this machine has joined with a token, as opposed to a mount's own
// cluster.
const JoinedFile = "joined"

// KeyRemedy is the remedy for a missing or wrong key.
const KeyRemedy = "put the right file back, or run 'lcfs key restore' with a recovery copy"

// Membership holds this machine's files for one cluster, from DIR/CID: identity.pem, volume.key,
// keyring, masters and perhaps joined.
type Membership struct {
	Dir      string
	Identity *pki.Identity
	Keys     *keys.File // Passphrase.OpenKey returns its secrets
	Masters  []string

	replaced []string // the directories of the clusters whose place this one has just taken
	aside    string   // the new place of the membership of an earlier volume with the same name

	passphrase string // with which SaveKeys locks the key, while 'cluster create' makes it
}

// MastersOfJoinedClusters returns the masters of each cluster that is not a mount's own. A cluster
// joined with an earlier version has no JoinedFile, but usually has an address other than loopback.
func MastersOfJoinedClusters(dir string) (all [][]string) {
	for _, dir := range settings.ListMembershipDirs(dir) {
		masters, _ := keydir.ReadMasters(dir)
		_, err := os.Stat(filepath.Join(dir, JoinedFile))
		isRemote := func(addr string) bool { return !strings.HasPrefix(addr, "127.") }
		if err == nil || slices.ContainsFunc(masters, isRemote) {
			all = append(all, masters)
		}
	}
	return all
}

// Find reads this machine's membership in the cluster of these masters. Without masters, it
// reads the only membership.
func Find(ctx context.Context, dir string, masters []string) (*Membership, error) {
	found := settings.ListMembershipDirs(dir)
	if len(found) == 0 {
		return nil, &cli.Failure{What: "find this machine's identity", Why: "there is no identity in " + dir,
			Status: cli.ExitFailure, Cause: cli.ErrNothingOfUser,
			Remedy: cmp.Or(settings.SuggestVolume(dir), "join with an invitation of 'lcfs key invite', or with the token that "+
				"'lcfs token create --role client' prints on a master: lcfs mount --join - MOUNTPOINT")}
	}
	if len(masters) == 0 {
		if len(found) > 1 {
			return nil, cli.Fail("find this machine's identity", fmt.Errorf("this machine has joined %d clusters", len(found)),
				"choose one with --master HOST:PORT")
		}
		return RefuseExpired(Load(found[0]))
	}
	cid, err := askClusterID(ctx, masters)
	if err != nil {
		if _, isLookup := errors.AsType[*net.DNSError](err); len(masters) > 1 && !isLookup {
			return nil, cli.Fail("reach a master", lcfs.Errorf("connect", lcfs.KindOf(err), "none answers at %s",
				strings.Join(masters, ", ")), "start the masters; if they are gone for good, see docs/12-repair.md")
		}
		return nil, cli.Fail("reach a master", err, "")
	}
	if !slices.Contains(settings.ListAllMembershipDirs(dir), filepath.Join(dir, cid)) {
		return nil, cli.Fail("reach a master",
			fmt.Errorf("%s is of a cluster that this machine has not joined", masters[0]),
			cli.Remedies[lcfs.Unauthenticated])
	}
	return RefuseExpired(Load(filepath.Join(dir, cid)))
}

// FindJoined is Find for a command that asks no mount and no local server. volume is the value of
// --volume.
func FindJoined(ctx context.Context, dir, volume string, masters []string) (*Membership, error) {
	if _, err := os.ReadDir(dir); errors.Is(err, os.ErrPermission) {
		return nil, cli.Fail("look for the key in "+dir, errors.New("this user may not read it"),
			"run the command as the user who has joined, or get a key of your own with 'lcfs join -'")
	}
	switch all := MastersOfJoinedClusters(dir); {
	case volume != "" && len(settings.ListMembershipDirs(dir)) == 0:
		return nil, NotJoinedError(dir)
	case len(masters) == 0 && len(settings.ListMembershipDirs(dir)) > 1 && len(all) > 0:
		var choices []string
		for _, masters := range all {
			choices = append(choices, "--master "+strings.Join(masters, ","))
		}
		return nil, cli.Fail("find this machine's identity", errors.New("this machine has keys for several clusters"),
			"choose one: "+strings.Join(choices, " or ")+", or --keys-from with the directory of a key in 'lcfs key show'")
	}
	return Find(ctx, dir, ReachableMasters(ctx, masters))
}

var joinByMount = regexp.MustCompile(`lcfs mount( --volume \S+)? --join - MOUNTPOINT`)

// AdviseWithoutMount turns the advice to join with a mount into one for 'lcfs join'.
func AdviseWithoutMount(remedy string) string {
	return joinByMount.ReplaceAllString(remedy, "lcfs join$1 -")
}

// HasJoined reports whether m is not of a mount's own cluster.
func (m *Membership) HasJoined() bool { return joinedWithToken(m.Dir) }

// RefuseExpired refuses an identity whose certificate the masters would refuse.
func RefuseExpired(m *Membership, err error) (*Membership, error) {
	if err == nil {
		err = cli.Fail("use this machine's identity", m.Identity.Usable(time.Now()),
			"if that is right, join again with a new token, which keeps the volume's key: lcfs mount --join - MOUNTPOINT")
	}
	return m, err
}

// Load reads one of the directories that settings.ListMembershipDirs lists.
func Load(dir string) (*Membership, error) {
	m := &Membership{Dir: dir}
	var err error
	if m.Identity, err = pki.Load(dir); err != nil {
		return nil, cli.Fail("read this machine's identity", err,
			"restore the file, or remove it and join again with a new token")
	}
	if m.Keys, err = keys.ReadFile(filepath.Join(dir, KeyFile)); err != nil {
		return nil, cli.Fail("read the volume's key", err, KeyRemedy)
	}
	if m.Masters, err = keydir.ReadMasters(dir); err != nil {
		return nil, cli.Fail("read the masters' addresses", err, "")
	}
	return m, nil
}

// IsEnrolled reports whether dir holds an identity that has not expired. An unreadable identity
// counts, too, and is returned as nil.
func IsEnrolled(dir string) (identity *pki.Identity, is bool) {
	identity, err := pki.Load(dir)
	return identity, err == nil && identity.Usable(time.Now()) == nil || err != nil && lcfs.KindOf(err) != lcfs.NotFound
}

// SaveMasters records the masters' addresses, if they have changed.
func (m *Membership) SaveMasters(masters []string) error { return keydir.SaveMasters(m.Dir, masters) }

// MarkJoined creates the JoinedFile.
func (m *Membership) MarkJoined() error {
	return cli.Fail("keep identity", disk.Replace(filepath.Join(m.Dir, JoinedFile), nil), "make the directory writable")
}

// KeyPath returns the path of the KeyFile.
func (m *Membership) KeyPath() string { return filepath.Join(m.Dir, KeyFile) }

// SaveKeys writes k to the KeyFile, and updates m.Keys.
func (m *Membership) SaveKeys(k *keys.Identity) error {
	save := m.saveProtected
	if m.passphrase == "" {
		save = func(k *keys.Identity) error { return k.Save(m.KeyPath()) }
	}
	if err := save(k); errors.Is(err, keys.ErrProtected) { // only a key without a volume changes
		return lcfs.WithRemedy(errors.New("'lcfs cluster create' has not finished this machine's key"),
			"run 'lcfs cluster create' again at a terminal")
	} else if err != nil {
		return err
	}
	saved, err := keys.ReadFile(m.KeyPath())
	m.Keys = cmp.Or(saved, m.Keys)
	return err
}

// KeepDataDir records the data directory of a mount's own cluster. Only FindPredecessor and hints
// for the user read the record, so errors are ignored.
func (m *Membership) KeepDataDir(data string) {
	path := filepath.Join(m.Dir, settings.DataFile)
	if was, err := os.ReadFile(path); err != nil || string(was) != data {
		_ = disk.Replace(path, []byte(data))
	}
}

// FindPredecessor returns the membership directory of another cluster that had its data in the same
// place, or "".
func (m *Membership) FindPredecessor(data string) string {
	for _, dir := range settings.ListMembershipDirs(filepath.Dir(m.Dir)) {
		was, err := os.ReadFile(filepath.Join(dir, settings.DataFile))
		if err == nil && string(was) == data && dir != m.Dir {
			return dir
		}
	}
	return ""
}

// FormatMountFlags returns the flags with which this machine mounts a cluster that it has joined.
func FormatMountFlags(stateDir, volume string, masters []string) string {
	var flags []string
	if volume != "" {
		flags = []string{"--volume", volume}
		stateDir, _ = settings.SplitVolumeDir(stateDir)
	}
	if len(masters) > 0 {
		flags = append(flags, "--master", strings.Join(masters, ","))
	}
	if stateDir != settings.DefaultStateDir() {
		flags = append(flags, "--state-dir", cli.QuoteForShell(stateDir))
	}
	return strings.Join(flags, " ")
}
