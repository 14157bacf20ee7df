package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// restoringFile marks a log and a state as those of an unfinished restore. Without the mark they
// may be all that is left of a master, and nothing deletes them.
const restoringFile = "restoring"

// Restore is like Create, and calls fill, which must end with Finish. If fill fails, Restore
// removes its files. If the process dies, the next Restore does.
func Restore(path string, fill func(*Dir) error) error {
	_, unmarked := os.Stat(filepath.Join(path, restoringFile))
	d, err := createAmong(path, func(name string) bool {
		return isLeftover(name) || unmarked == nil && (name == restoringFile || isLogOrState(name))
	})
	if err != nil {
		return err
	}
	defer d.Close()
	if err = d.removeUnfinished(); err == nil {
		err = d.Write(restoringFile, nil)
	}
	if err == nil {
		err = fill(d)
	}
	if err == nil || Exists(path) {
		return errors.Join(err, d.Remove(restoringFile))
	}
	if d.removeUnfinished() == nil && d.Remove(restoringFile) == nil {
		d.Undo()
	}
	return lcfs.E("restore master", lcfs.KindOf(err), err)
}

func isLogOrState(name string) bool { return name == LogDir || strings.HasPrefix(name, StateFile) }

// removeUnfinished removes the log and the state. Finish replaces the other files.
func (d *Dir) removeUnfinished() error {
	entries, err := os.ReadDir(d.Path)
	for _, e := range entries {
		if isLogOrState(e.Name()) {
			err = errors.Join(err, os.RemoveAll(d.File(e.Name())))
		}
	}
	return errors.Join(err, disk.SyncDir(d.Path))
}
