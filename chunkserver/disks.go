package chunkserver

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const lookAgain = 250 * time.Millisecond // pause between two looks for a missing disk

// awaitDisks waits up to DiskWait for the disks that are missing. It returns the disks that the
// store cannot use, with the reasons.
func (c *Config) awaitDisks(ctx context.Context, owner store.Owner) (map[string]store.Sick, error) {
	began, told := time.Now(), map[string]bool{}
	for {
		unusable, isWaiting := map[string]store.Sick{}, false
		for _, dir := range c.Disks {
			problem, err := c.prepareDisk(dir, owner)
			if err != nil {
				return nil, err
			}
			if problem.Failed {
				unusable[dir] = problem
			}
			if problem.Missing && !told[dir] {
				c.Log.Warn("disk is missing: the server waits, and then starts without it", "disk", dir,
					"wait", c.DiskWait, "err", problem.Why)
				told[dir] = true
			}
			isWaiting = isWaiting || problem.Missing
		}
		if !isWaiting || time.Since(began) >= c.DiskWait {
			return unusable, nil
		}
		if err := wait.Sleep(ctx, lookAgain); err != nil {
			return nil, err
		}
	}
}

// prepareDisk formats dir if it is a new disk. It returns why the store cannot use dir, or the zero
// Sick. An error keeps the server from starting: the operator has to correct a mistake.
func (c *Config) prepareDisk(dir string, owner store.Owner) (store.Sick, error) {
	isEmpty, err := store.Check(dir, owner)
	missing := func(why string) store.Sick { return store.Sick{Dir: dir, Failed: true, Missing: true, Why: why} }
	isClosed := errors.Is(err, fs.ErrPermission)
	switch {
	case isEmpty && !c.hasOwnFilesystem(dir):
		return missing("the directory is empty, and " + describeMount(dir)), nil
	case isClosed && !c.hasOwnFilesystem(dir):
		return missing("this user may not read the directory, and " + describeMount(dir)), nil
	case isEmpty:
		c.Log.Info("new disk", "disk", dir)
		err = store.Format(dir, owner)
		if err == nil || errors.Is(err, fs.ErrPermission) {
			return store.Sick{}, err
		}
		return store.DescribeFailure(dir, err), nil
	case err == nil:
		return store.Sick{}, nil
	case isClosed, lcfs.KindOf(err) == lcfs.VersionMismatch:
		return store.Sick{}, err
	case store.HasFailed(err):
		return store.DescribeFailure(dir, err), nil
	case hasIdentityOf(dir, owner):
		return store.Sick{Dir: dir, Failed: true, Why: "its file VERSION or id is damaged"}, nil
	case lcfs.KindOf(err) == lcfs.Exist && !Exists(dir):
		return missing("the directory has other files"), nil
	}
	return store.Sick{}, err
}

// Exists reports whether disk belongs to a chunkserver. The leftovers of an interrupted Join do not
// count, so Join can be repeated.
func Exists(disk string) bool {
	_, err := os.Stat(filepath.Join(disk, store.VersionFile))
	return err == nil
}

// RanAs reports whether the last chunkserver on these disks ran as this user and could read every
// file that it tried. If so, all files belong to the user.
func RanAs(disks []string, uid int) bool { return store.RanAs(disks, uid) }
