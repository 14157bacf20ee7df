package mountcmd

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/offsite"
	"lcfs/master"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// offsiteOptions holds --offsite and the flags that go with it.
type offsiteOptions struct {
	arg, key, from string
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
	owners, _, err := membership.LoadOwnerKeys(cmd.Context(), o.stateDir, o.offsite.key)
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
	o.Offsite = &offsiteSettings{Destination: choice.Spec, Key: keys.EncodeIdentity(choice.Owner)}
	return mount()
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
		return offsite.ReadRange(ctx, d, root, off, dst, accept)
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
