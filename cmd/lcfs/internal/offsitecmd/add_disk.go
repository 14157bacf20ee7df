package offsitecmd

import (
	"context"
	"errors"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/mountpoint"
)

// findAbsentDisk returns an error if a saved directory no longer lies on a disk like its earlier
// one. It may then be a bare mount point, where no copies may begin.
func (j *job) findAbsentDisk(ctx context.Context) (absent, err error) {
	known, err := j.fetchRecord(ctx)
	if err != nil {
		return nil, err
	}
	var isAbsent bool
	err = offsite.WatchDirectory(ctx, j.Address, func(context.Context) error {
		if j.MountPoint != "" {
			isAbsent = mountpoint.IsUnmounted(j.Address, j.MountPoint)
			return nil
		}
		hadOwnDisk := !known.LastCopy.IsZero() && !known.IsOnMastersDisk
		isAbsent = hadOwnDisk && (mountpoint.IsOnSystemDisk(j.Address) || j.isOnMastersDisk())
		return nil
	})
	if err != nil || !isAbsent {
		return nil, err
	}
	return lcfs.WithRemedy(errors.New("the destination is empty, and its disk is not mounted"),
		"mount it or a further disk there; to use the directory as it is, first run %s",
		cli.QuoteCommand("lcfs offsite remove", j.Name)), nil
}

// noteMountPoint sets MountPoint for a directory that has just been used.
func (j *job) noteMountPoint() {
	j.MountPoint = ""
	if !j.IsDirectory() {
		return
	}
	if point := mountpoint.Find(j.Address); point != "/" {
		j.MountPoint = point
	}
}
