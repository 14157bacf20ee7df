package fs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/salvage"
	"lcfs/fs/internal/unsent"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// KeepUnsentAfter is how long Close waits for the servers before it calls KeepUnsent.
const KeepUnsentAfter = 2 * time.Second

var (
	errNoUnsentDir       = errors.New("the volume has no directory for unsent changes")
	errTimeOver    error = lcfs.Errorf("flush", lcfs.Unavailable, "the servers have not taken the last changes in time")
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
	// Incomplete names the files of which some bytes are lost, because they found no memory.
	Incomplete []string
}

// Error names the files only if they are lost, as the text may go to a log.
func (e *UnsentError) Error() string {
	why, _ := wire.Explain(e.Why)
	files := units.Count(len(e.Paths), "file")
	if e.Lost != nil {
		return fmt.Sprintf("%s, and this machine cannot keep them (%v), so the last changes of %s are lost: %s", why,
			e.Lost, files, salvage.NamePaths(e.Paths))
	}
	if len(e.Incomplete) > 0 {
		files += ", but has lost bytes of " + salvage.NamePaths(e.Incomplete) + " for lack of memory"
	}
	return fmt.Sprintf("%s, so this machine keeps the changes of %s", why, files)
}

// Is lets errors.Is find the errors in Why.
func (e *UnsentError) Is(target error) bool { return errors.Is(e.Why, target) }

// unsentCopy is the copy of an ending volume's pending changes on the local disk.
type unsentCopy struct {
	dir   *unsent.Dir   // nil without Config.UnsentDir, and in a read-only volume
	tried chan struct{} // closed when the files of earlier mounts are saved, or have to wait

	path    atomic.Value // of the last file, as a string
	closing atomic.Bool  // no program makes changes any more
	final   atomic.Bool  // file was written since then, so it has all changes

	turn    wait.Mutex   // guards the fields below; held while the disk works
	file    *unsent.File // nil: none
	settled bool         // Close has decided about the file
}

// awaitEarlierFiles waits until the first try to save the unsent changes of earlier mounts is over,
// but not for long, as the local disk may hang.
func (u *unsentCopy) awaitEarlierFiles(ctx context.Context) {
	if u.dir != nil {
		ctx, cancel := wait.WithTimeout(ctx, unsent.DiskPatience)
		defer cancel()
		select {
		case <-u.tried:
		case <-ctx.Done():
		}
	}
}

// saveEarlierFiles saves the unsent changes of other mounts at once, and fails if any remain.
func (v *Volume) saveEarlierFiles(ctx context.Context) error {
	if v.unsent.dir == nil {
		return nil
	}
	own, _ := v.unsent.path.Load().(string)
	return v.salvager.HurryUnsent(ctx, own)
}

// useDisk calls do with the turn, through unsent.AwaitDisk.
func (u *unsentCopy) useDisk(do func() error) error {
	return unsent.AwaitDisk(func() error {
		u.turn.Lock()
		defer u.turn.Unlock()
		return do()
	})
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
		u.path.Store(next.Path)
	}
	_ = u.file.Remove() // at worst, lost+found gets the changes once more
	u.file = next
	return nil
}

// KeepUnsent copies the pending changes to Config.UnsentDir, and returns their paths as in
// UnsentError. The volume goes on sending them, and Close removes the copy once they have arrived.
// Close calls KeepUnsent itself; call it earlier if the process may be killed before that.
func (v *Volume) KeepUnsent(ctx context.Context) (paths []string, err error) {
	left := v.writeUnsent(ctx)
	return left.Paths, left.Lost
}

// TryKeepUnsent is like KeepUnsent, but removes the copy at once. So it tells whether the local
// disk has room for the pending changes, while the volume can still stay open.
func (v *Volume) TryKeepUnsent(ctx context.Context) (paths []string, err error) {
	changes, paths := v.salvager.DescribeUnsent()
	if len(changes) == 0 {
		return nil, nil
	} else if v.unsent.dir == nil {
		return paths, errNoUnsentDir
	}
	return paths, unsent.AwaitDisk(func() error {
		file, err := v.unsent.dir.Write(ctx, changes)
		return errors.Join(err, file.Remove())
	})
}

// writeUnsent does the work of KeepUnsent. The result lacks Why.
func (v *Volume) writeUnsent(ctx context.Context) *UnsentError {
	describe := sync.OnceValues(v.salvager.DescribeUnsent)
	err := v.unsent.useDisk(func() error {
		closing := v.unsent.closing.Load()
		changes, _ := describe() // with the turn, so that no older version follows
		err := v.cfg.Fault.At("unsent.write")
		if err == nil {
			err = v.unsent.replaceFile(ctx, changes)
		}
		if err == nil && closing {
			v.unsent.final.Store(true)
		}
		return err
	})
	if v.unsent.final.Load() { // the disk may have room for only one copy
		err = nil
	}
	changes, paths := describe()
	return &UnsentError{Paths: paths, Lost: err, Incomplete: v.salvager.ListIncomplete(changes)}
}

// flushOrKeep flushes all changes of a volume that is closing. It leaves those that the servers do
// not take in Config.UnsentDir.
func (v *Volume) flushOrKeep(ctx context.Context) error {
	needed, stopWriting := context.WithCancel(context.Background())
	defer stopWriting()
	v.unsent.closing.Store(true)
	early := wait.AfterFunc(KeepUnsentAfter, func() { _, _ = v.KeepUnsent(needed) })
	err := v.flushAndSalvage(ctx)
	early.Stop()
	left := &UnsentError{}
	if err == nil && ctx.Err() == nil {
		stopWriting()
	} else {
		left = v.writeUnsent(needed)
	}
	left.Why = cmp.Or(err, errTimeOver)
	v.unsent.settleFile(len(left.Paths) > 0, left.Lost != unsent.ErrDiskHangs)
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
	if filedata.LacksRoom(left.Why) { // its text may say that the changes wait in memory
		left.Why = lcfs.Errorf("flush", err.Kind, "the volume has no room for the last changes")
	}
	if left.Lost != nil || len(left.Incomplete) > 0 {
		v.session.ReportLostFiles()
	}
	switch {
	case left.Lost != nil:
		return err.WithRemedy("write these files again")
	case filedata.LacksRoom(left.Why):
		return err.WithRemedy("make room, and the next mount saves them in lost+found")
	}
	return err.WithRemedy("the next mount saves them in lost+found")
}

// FlushUnlessFull flushes the changes, but reports no losses. It returns the paths, as in
// UnsentError, of the changes that stay in memory because the cluster or the volume has no room.
func (v *Volume) FlushUnlessFull(ctx context.Context) (waiting []string) {
	err := errors.Join(v.flush(ctx, false), v.salvager.Save(ctx))
	if errors.Is(err, lcfs.NoSpace) || errors.Is(err, lcfs.Quota) {
		_, waiting = v.salvager.DescribeUnsent()
	}
	return waiting
}
