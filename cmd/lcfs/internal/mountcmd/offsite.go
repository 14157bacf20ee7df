package mountcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/embedded"
	"lcfs/internal/offsite"
	"lcfs/master"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// offsiteOptions holds --offsite and the flags that go with it.
type offsiteOptions struct {
	arg, key, from, volumeKey string
	// mountsCopy says that no flag names a cluster. Otherwise the destination is only a fallback.
	mountsCopy bool
}

// offsiteSettings is a worker's share of --offsite. It has secrets, which so stay in the memory of
// the worker and its holder.
type offsiteSettings struct {
	Destination destination.Spec `json:"destination"`
	Key         []byte           `json:"key,omitempty"` // only for a mounted copy
}

// isCopy reports whether the mount shows an offsite copy, and has its cluster in a copyDir.
func (s *mountSettings) isCopy() bool { return s.Offsite != nil && s.Offsite.Key != nil }

// parseOffsite checks the flags of offsiteOptions.
func (o *mountOptions) parseOffsite(cmd *cobra.Command) error {
	given := func(name string) bool { return settings.OnCommandLine(cmd, name) }
	clusters := []string{"master", "data-dir", "join", "keys-from"}
	switch named, ofCopy := slices.IndexFunc(clusters, given), given("key") || given("from"); {
	case given("volume-key") && (!given("offsite") || o.Volume == "" || named >= 0):
		return cli.UsageError(cmd, "--volume-key needs --offsite and --volume, and no cluster")
	case !given("offsite") && ofCopy:
		return cli.UsageError(cmd, "--key and --from need --offsite; 'lcfs key restore FILE' installs a recovery copy")
	case !given("offsite"):
	case o.offsite.arg == "":
		return cli.UsageError(cmd, "--offsite is empty")
	case named >= 0 && ofCopy:
		return cli.UsageError(cmd, "--key and --from mount a copy, but --%s names a cluster", clusters[named])
	case named < 0: // the configuration may name one
		o.offsite.mountsCopy, o.Show.ReadOnly, o.Masters, o.Join = true, true, nil, ""
	}
	return nil
}

// mountWithFallback calls mount for a cluster whose missing chunks are in the destination.
func (o *mountOptions) mountWithFallback(cmd *cobra.Command, mount func() error) error {
	if o.hasOwnCluster() && !master.Exists(filepath.Join(o.dataDir, "master")) {
		return cli.Fail("mount at "+o.point, errors.New(o.dataDir+" has no volume"),
			"leave out --data-dir to mount the copy itself")
	}
	spec, err := destination.Resolve(cmd.Context(), o.offsite.arg)
	if err != nil {
		return err
	}
	d, err := spec.Open()
	if err == nil {
		_, err = offsite.ListCopies(cmd.Context(), d)
	}
	if err != nil {
		return cli.Fail("read "+spec.String(), err, "")
	}
	o.Offsite = &offsiteSettings{Destination: spec}
	return mount()
}

// mountCopy restores an offsite copy into a copyDir, and calls mount for the cluster there.
func (o *mountOptions) mountCopy(cmd *cobra.Command, mount func() error) error {
	choice, err := destination.Choose(cmd, o.offsite.arg, o.offsite.from)
	if err != nil {
		return err
	}
	const remedy = "set TMPDIR to a directory with room for the copy's metadata"
	dir, release, err := makeCopyDir()
	if err != nil {
		return cli.Fail("make a directory for the copy", err, remedy)
	}
	defer release()
	if refuseNestedDirs(o.point, string(dir)) != nil {
		return cli.Fail("mount at "+o.point, errors.New("the mount would hide its own metadata"), "choose another directory")
	}
	var key *keys.Identity
	if o.Volume != "" {
		if key, err = o.loadVolumeKey(cmd); err != nil {
			return err
		}
		o.stateDir, _ = settings.SplitVolumeDir(o.stateDir) // the first volume's key opens the copy
	}
	owners, _, err := o.passphrase.LoadOwnerKeys(cmd.Context(), o.stateDir, o.offsite.key)
	if err != nil {
		return err
	}
	if err := choice.Open(owners); err != nil {
		return err
	}
	o.dataDir, o.stateDir = dir.dataDir(), dir.stateDir()
	config := master.Default()
	config.Dir, config.Log = filepath.Join(o.dataDir, "master"), process.NewLog(cmd)
	err = choice.Restore(config, master.OffsiteCopy{FreezeSnapshots: true})
	choice.Close()
	if err != nil {
		return cli.Fail("read "+choice.String(), err, map[lcfs.Kind]string{lcfs.NoSpace: remedy}[lcfs.KindOf(err)])
	}
	cmd.PrintErrf("The mount shows %s, read-only.\n", choice)
	o.Offsite = &offsiteSettings{Destination: choice.Spec, Key: keys.EncodeIdentity(cmp.Or(key, choice.Owner))}
	return mount()
}

// loadVolumeKey reads the key of the further volume that the mount of a copy shows.
func (o *mountOptions) loadVolumeKey(cmd *cobra.Command) (*keys.Identity, error) {
	path := o.offsite.volumeKey
	if path == "" {
		dirs := settings.ListMembershipDirs(o.stateDir)
		if len(dirs) != 1 {
			return nil, cli.Fail("find the key of the volume "+o.Volume, fmt.Errorf("%s has %d keys", o.stateDir, len(dirs)),
				"give --volume-key with its recovery copy or volume.key")
		}
		path = filepath.Join(dirs[0], membership.KeyFile)
	}
	cmd.PrintErrf("Reading the key of %s, and then that of the first volume.\n", o.Volume)
	all, _, err := o.passphrase.LoadOwnerKeys(cmd.Context(), o.stateDir, path)
	if f, is := errors.AsType[*cli.Failure](err); is {
		f.Remedy = strings.Replace(f.Remedy, "--key", "--volume-key", 1)
	}
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// openOffsite prepares a worker for --offsite. It sends no request, so a takeover does not depend
// on the destination.
func (w *worker) openOffsite() error {
	if w.Offsite == nil {
		return nil
	}
	d, err := w.Offsite.Destination.Open()
	if err == nil && w.isCopy() {
		w.copyKey, err = keys.DecodeIdentity(w.Offsite.Key)
	}
	w.fallback = func(ctx context.Context, root lcfs.Hash, off uint32, dst []byte, accept func([]byte) error) error {
		return offsite.ReadRange(offsite.AllowCache(ctx), d, root, off, dst, accept)
	}
	return cli.Fail("open "+w.Offsite.Destination.String(), err, "")
}

// configureOffsite adds the effects of --offsite to c.
func (w *worker) configureOffsite(c *daemon.Config) {
	if c.Volume.Fallback = w.fallback; !w.isCopy() {
		return
	}
	c.Volume.Keys = w.copyKey
	c.DiscardCopy = func() {
		if err := copyDir(filepath.Dir(w.dataDir)).remove(); err != nil {
			w.log.Warn("the copy's metadata stays until the next mount of a copy", "err", err)
		}
	}
}

// makeOwnToken returns a token for the mount's own cluster. Only a mounted copy shows a further
// volume of that cluster.
func (w *worker) makeOwnToken(ctx context.Context, cluster *embedded.Cluster) (pki.Token, error) {
	if w.Volume == "" {
		return cluster.ClientToken()
	}
	text, err := target.MasterIn(w.cmd, w.dataDir).CreateTokenIn(ctx, w.Volume, lcfs.RoleClient, time.Minute, 1)
	if err != nil && lcfs.KindOf(err) != lcfs.NotFound {
		return pki.Token{}, err
	}
	t, err := pki.ParseToken(text)
	if err != nil || t.VID == (lcfs.VolumeID{}) {
		return t, cli.Fail("mount at "+w.point, errors.New("the copy has no files of a volume "+w.Volume),
			"check the name, or choose another copy with --from")
	}
	return t, nil
}
