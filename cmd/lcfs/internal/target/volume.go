package target

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

// Volume holds the flags with which a key command finds a mount to ask.
type Volume struct {
	Point    string
	StateDir string // only 'key list' has this flag
	// Name is --volume. FindProcess sets it to the name of the volume that it has found.
	Name string
	cmd  *cobra.Command // nil without flags
}

// DeclareFlags adds --mount and --volume.
func (k *Volume) DeclareFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.Point, "mount", "", "mount point of the volume, if several volumes are mounted")
	settings.DeclareVolume(cmd, &k.Name)
	k.cmd = cmd
}

// FindProcess returns the process behind --mount or --volume. Without these flags, the volume is
// the one in which the working directory lies, or the only one that this user has mounted. Several
// identities may have mounted that volume: FindProcess prefers the identity in the state directory,
// then the volume's creator, who alone may change keys.
func (k *Volume) FindProcess(ctx context.Context) (p *daemon.Client, q daemon.Request, err error) {
	if k.Point == "" {
		p, q, err = k.chooseProcess(ctx)
	} else if p, q, err = FindProcess(ctx, k.Point); err == nil && k.cmd != nil {
		err = refuseOtherVolume(k.cmd, p)
	}
	if err == nil {
		k.Name = membership.VolumeNameIn(p.IdentityDir)
	}
	return p, q, err
}

// refuseOtherVolume refuses a mount's process that contradicts --volume on the command line.
func refuseOtherVolume(cmd *cobra.Command, p *daemon.Client) error {
	name := settings.VolumeOf(cmd)
	if name != "" && settings.OnCommandLine(cmd, "volume") && name != membership.VolumeNameIn(p.IdentityDir) {
		return cli.UsageError(cmd, "the mount does not show the volume %s: give either the mount or --volume", name)
	}
	return nil
}

func (k *Volume) chooseProcess(ctx context.Context) (*daemon.Client, daemon.Request, error) {
	all, here := daemon.Mounting(ctx), daemon.MountAround(daemon.WorkingDir())
	if k.Name != "" {
		all = slices.DeleteFunc(all, func(p *daemon.Client) bool {
			return membership.VolumeNameIn(p.IdentityDir) != k.Name
		})
		if len(all) == 0 {
			return nil, daemon.Request{}, &cli.Failure{What: "find the volume " + k.Name, Cause: cli.ErrNothingOfUser,
				Why: "this user has not mounted it on this machine", Status: cli.ExitFailure,
				Remedy: "check the name, or run 'lcfs mount MOUNTPOINT' first"}
		}
	}
	volumes := map[string]bool{}
	// A volume and its restored copy differ only in the cluster.
	volumeOf := func(p *daemon.Client) string { return clusterID(p) + p.Volume }
	for _, p := range all {
		if slices.Contains(p.Mounts, here) {
			volumes = map[string]bool{volumeOf(p): true}
			break
		}
		if !p.IsCopy {
			volumes[volumeOf(p)] = true
		}
	}
	if len(volumes) == 0 {
		return nil, daemon.Request{}, &cli.Failure{What: "find the volume", Cause: cli.ErrNothingOfUser,
			Why: "this user has no volume mounted on this machine", Status: cli.ExitFailure,
			Remedy: "run the command on the machine that made the volume, as the user who has mounted it there"}
	}
	if len(volumes) > 1 {
		return nil, daemon.Request{}, cli.Fail("find the volume", fmt.Errorf("%d volumes are mounted here", len(volumes)),
			"choose one with --mount MOUNTPOINT")
	}
	all = slices.DeleteFunc(all, func(p *daemon.Client) bool { return !volumes[volumeOf(p)] })
	i := slices.IndexFunc(all, func(p *daemon.Client) bool {
		return settings.SameFile(filepath.Dir(p.IdentityDir), k.StateDir)
	})
	if i < 0 && len(all) > 1 {
		i = slices.IndexFunc(all, func(p *daemon.Client) bool { return isCreator(ctx, p) })
	}
	p := all[max(i, 0)]
	return WarnIfSlow(p), daemon.Request{Mount: p.Mounts[0]}, nil
}

// isCreator reports whether a process has mounted with the identity that made the volume.
func isCreator(ctx context.Context, p *daemon.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	slots, err := p.ListKeys(ctx, daemon.Request{Mount: p.Mounts[0]})
	return err == nil && slices.ContainsFunc(slots, func(s fs.Slot) bool { return s.Here && s.Owner })
}
