package clientcmd

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
)

// refuseOtherVolume refuses a change of the first volume if the working directory, or an argument
// as a local path, lies at the mount point of a further one. The user expects other files there,
// and other readers.
func (f *volumeFlags) refuseOtherVolume(cmd *cobra.Command, arg string) error {
	if f.volume != "" || f.keysFrom != "" {
		return nil
	}
	for _, place := range []string{arg, "."} {
		if dir, err := filepath.Abs(place); err == nil {
			resolved := settings.ResolveLinks(dir)
			if err := cmp.Or(f.refuseVolumeAt(cmd, dir), f.refuseVolumeAt(cmd, resolved)); err != nil {
				return err
			}
		}
	}
	return nil
}

// refuseVolumeAt fails if an absolute path lies at the mount point of a further volume.
func (f *volumeFlags) refuseVolumeAt(cmd *cobra.Command, path string) error {
	point, name := membership.FindVolumeAround(f.stateDir, path)
	if name == "" {
		return nil
	}
	return cli.Fail(cmd.Name(), fmt.Errorf("%s is the place of the volume %s, but the command would change the cluster's "+
		"first volume", point, name), "add --volume "+name+", or work outside that directory")
}

// mountPoints has the lcfs mounts of all users of this machine.
type mountPoints []*mountinfo.Info

func listMountPoints() mountPoints {
	all, _ := mountinfo.GetMounts(mountinfo.FSTypeFilter("fuse.lcfs")) // a machine without that table has none
	return all
}

// findAround returns a mount point at or above a local path, or "".
func (all mountPoints) findAround(path string) string {
	for _, m := range all {
		if strings.HasPrefix(path+"/", m.Mountpoint+"/") {
			return m.Mountpoint
		}
	}
	return ""
}

// describeRelativePath says why an argument means another file than in the shell, or returns "".
func describeRelativePath(args []string) string {
	dir, _ := syscall.Getwd() // without links; a deleted directory has no files to mistake
	point := listMountPoints().findAround(dir)
	for _, arg := range args {
		if point != "" && !strings.HasPrefix(arg, "/") {
			return fmt.Sprintf("the working directory lies in the mount %s, but the relative path %s begins at the "+
				"volume's top", point, arg)
		}
	}
	return ""
}

// findEntrance returns the shortest start of an argument that lies in a mount as a local path, also
// through links; or "". A single relative name has none, and nor has a relative path inside a
// mount: see describeRelativePath.
func (all mountPoints) findEntrance(arg string) string {
	here := ""
	if !strings.HasPrefix(arg, "/") {
		here, _ = syscall.Getwd()
	}
	if len(all) == 0 || !strings.Contains(arg, "/") || all.findAround(here) != "" {
		return ""
	}
	start := ""
	for name := range strings.SplitAfterSeq(arg, "/") {
		start += name
		local := filepath.Join(here, start)
		if all.findAround(local) != "" || all.findAround(settings.ResolveLinks(local)) != "" {
			return strings.TrimSuffix(start, "/")
		}
	}
	return ""
}
