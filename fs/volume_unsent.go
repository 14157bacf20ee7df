package fs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/salvage"
	"lcfs/fs/internal/unsent"
	"lcfs/internal/units"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	// KeepUnsentAfter is how long Close waits for the servers before it calls KeepUnsent.
	KeepUnsentAfter = 2 * time.Second
	// diskPatience is how long KeepUnsent and the end of Close wait for the local disk.
	diskPatience = 10 * time.Second
)

var (
	errNoUnsentDir       = errors.New("the volume has no directory for unsent changes")
	errTimeOver    error = lcfs.Errorf("flush", lcfs.Unavailable, "the servers have not taken the last changes in time")
	errDiskHangs         = errors.New("the disk does not answer")
)

// UnsentFile describes a file in which a mount has left changes; see Config.UnsentDir.
type UnsentFile = unsent.Summary

// ListUnsent lists the files in a Config.UnsentDir, which need not exist. It needs no key and no
// server.
func ListUnsent(dir string) ([]UnsentFile, error) { return unsent.List(dir) }

// UnsentError is in the error of Close if the servers lack changes.
type UnsentError struct {
	// Paths names the changed files, from the top of the volume. Unusual paths are quoted.
	Paths []string
	Why   error // the reason why the servers lack the changes
	// Lost is the reason why Config.UnsentDir lacks them, too; nil = the next mount saves them.
	Lost error
}

// Error names the files only if they are lost, as the text may go to a log.
func (e *UnsentError) Error() string {
	why, _ := wire.Explain(e.Why)
	files := units.Count(len(e.Paths), "file")
	if e.Lost == nil {
		return fmt.Sprintf("%s, so this machine keeps the changes of %s", why, files)
	}
	return fmt.Sprintf("%s, and this machine cannot keep them (%v), so the last changes of %s are lost: %s", why,
		e.Lost, files, salvage.NamePaths(e.Paths))
}

// Is lets errors.Is find the errors in Why.
func (e *UnsentError) Is(target error) bool { return errors.Is(e.Why, target) }

// unsentCopy is the copy of an ending volume's pending changes on the local disk.
type unsentCopy struct {
	dir   *unsent.Dir   // nil without Config.UnsentDir, and in a read-only volume
	tried chan struct{} // closed when the files of earlier mounts are saved, or have to wait

	turn    wait.Mutex   // guards the fields below; held while the disk works
	file    *unsent.File // nil: none
	settled bool         // Close has decided about the file
}

// awaitEarlierFiles waits until the first try to save the unsent changes of earlier mounts is over.
func (u *unsentCopy) awaitEarlierFiles(ctx context.Context) {
	if u.dir != nil {
		select {
		case <-u.tried:
		case <-ctx.Done():
		}
	}
}

// useDisk calls do with the turn, and waits for it for diskPatience at most.
func (u *unsentCopy) useDisk(do func() error) error {
	done := make(chan error, 1)
	go func() {
		u.turn.Lock()
		defer u.turn.Unlock()
		done <- do()
	}()
	late, watch := wait.After(diskPatience)
	defer watch.Stop()
	select {
	case err := <-done:
		return err
	case <-late:
		return errDiskHangs
	}
}

// replaceFile writes a new version of the copy. The caller has the turn.
func (u *unsentCopy) replaceFile(ctx context.Context, changes []unsent.Incident) (err error) {
	var next *unsent.File
	switch {
	case u.settled:
		return nil
	case len(changes) == 0:
	case u.dir == nil:
		return errNoUnsentDir
	default:
		if next, err = u.dir.Write(ctx, changes); err != nil {
			return err
		}
	}
	_ = u.file.Remove() // at worst, lost+found gets the changes once more
	u.file = next
	return nil
}

// KeepUnsent copies the pending changes to Config.UnsentDir, and returns their paths as in
// UnsentError. The volume goes on sending them, and Close removes the copy once they have arrived.
// Close calls KeepUnsent itself; call it earlier if the process may be killed before that.
func (v *Volume) KeepUnsent(ctx context.Context) (paths []string, err error) {
	described := make(chan []string, 1)
	err = v.unsent.useDisk(func() error {
		changes, paths := v.salvager.DescribeUnsent()
		described <- paths
		if err := v.cfg.Fault.At("unsent.write"); err != nil {
			return err
		}
		return v.unsent.replaceFile(ctx, changes)
	})
	select {
	case paths = <-described:
	default: // an earlier call still waits for the disk
		_, paths = v.salvager.DescribeUnsent()
	}
	return paths, err
}

// flushOrKeep flushes all changes of a volume that is closing. It leaves those that the servers do
// not take in Config.UnsentDir.
func (v *Volume) flushOrKeep(ctx context.Context) error {
	needed, stopWriting := context.WithCancel(context.Background())
	defer stopWriting()
	keptEarly := make(chan struct{})
	early := wait.AfterFunc(KeepUnsentAfter, func() {
		if _, err := v.KeepUnsent(needed); err == nil {
			close(keptEarly)
		}
	})
	err := v.flushAndSalvage(ctx)
	early.Stop()
	left := &UnsentError{Why: cmp.Or(err, errTimeOver)}
	if err == nil && ctx.Err() == nil {
		stopWriting()
	} else {
		left.Paths, left.Lost = v.KeepUnsent(needed)
	}
	select {
	case <-keptEarly: // no program has run since, so that copy has all changes
		left.Lost = nil
	default:
	}
	v.unsent.settleFile(len(left.Paths) > 0, left.Lost != errDiskHangs)
	if len(left.Paths) == 0 {
		return err
	}
	return v.reportUnsent(left)
}

// settleFile leaves the copy to the next mount, or removes it.
func (u *unsentCopy) settleFile(keeps, waits bool) {
	settle := func() error {
		if u.settled = true; keeps {
			u.file.Release()
			return nil
		}
		return u.file.Remove()
	}
	if waits {
		_ = u.useDisk(settle) // at worst, lost+found gets changes that have arrived
	} else {
		go u.useDisk(settle)
	}
}

// reportUnsent returns the error of Close, and tells the masters of lost changes.
func (v *Volume) reportUnsent(left *UnsentError) error {
	err := &lcfs.Error{Op: "flush", Kind: lcfs.KindOf(left.Why), Err: left}
	switch {
	case left.Lost != nil:
		v.session.ReportLostFiles()
		return err.WithRemedy("write these files again")
	case filedata.LacksRoom(left.Why):
		return err.WithRemedy("make room, and the next mount saves them in lost+found")
	}
	return err.WithRemedy("the next mount saves them in lost+found")
}

// CheckRoom flushes the changes, but reports no losses. It fails only if changes stay in memory,
// because the cluster or the volume has no room for them.
func (v *Volume) CheckRoom(ctx context.Context) error {
	if err := errors.Join(v.flush(ctx), v.salvager.Save(ctx)); !errors.Is(err, lcfs.NoSpace) && !errors.Is(err, lcfs.Quota) {
		return nil
	}
	if _, paths := v.salvager.DescribeUnsent(); len(paths) > 0 {
		return lcfs.Errorf("flush", lcfs.NoSpace, "changes of %s wait in memory for room: %s",
			units.Count(len(paths), "file"), salvage.NamePaths(paths))
	}
	return nil
}
