package transfer

import (
	"cmp"
	"context"
	"errors"
	iofs "io/fs"
	"os"
	"path"
	"sync"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/platform"
)

var errSessionEnded = errors.New("the masters have ended the session, so written bytes may be missing")

// volumeSource reads the files of a volume.
type volumeSource struct{ root *fs.Root }

func (s volumeSource) stat(path string, follow bool) (iofs.FileInfo, error) {
	if follow {
		return s.root.Stat(path)
	}
	return s.root.Lstat(path)
}

func (s volumeSource) open(path string, _ bool) (sourceFile, error) { return s.root.Open(path) }
func (s volumeSource) readLink(path string) (string, error)         { return s.root.Readlink(path) }
func (s volumeSource) list(dir string) ([]iofs.DirEntry, error)     { return readDir(s.root, dir, 0) }

func readDir(root *fs.Root, dir string, most int) ([]iofs.DirEntry, error) {
	h, err := root.Open(dir)
	if err != nil {
		return nil, err
	}
	defer h.Close()
	return h.ReadDir(most)
}

// volumeTarget writes below one directory of a volume.
type volumeTarget struct {
	*fs.Root
	ctx       context.Context // of the Root
	volume    *fs.Volume
	run       int64  // of this copy
	dir       string // of the Root
	hasLosses func() bool
	system    string
	snapshots string   // the name under which directories show them
	ended     sync.Map // the result of isAbandoned, by run
}

// lockOfRun returns the lock that shows that a run lives. It ends with the run's session.
func (t *volumeTarget) lockOfRun(run int64) locks.Lock {
	return locks.Lock{Ino: t.volume.RootIno(), Owner: locks.Owner{ID: uint64(run)}, Range: lcfs.Range{Off: run, Len: 1}}
}

// isAbandoned asks once for all small drafts of a run, which may be thousands.
func (t *volumeTarget) isAbandoned(old *oldDraft) bool {
	if ended, known := t.ended.Load(old.run); known && old.size == 0 {
		return ended.(bool)
	}
	ended, _ := t.hasEnded(old.run)
	t.ended.Store(old.run, ended)
	return ended
}

// hasEnded reports whether the lock of a run is gone for certain.
func (t *volumeTarget) hasEnded(run int64) (bool, error) {
	probe := t.lockOfRun(run)
	probe.Owner.ID, probe.Write = 1<<62, true // no run has this number
	holder, err := t.volume.Files().TestLock(t.ctx, probe)
	return err == nil && holder == nil, err
}

// changeDraft runs a change, also after the run has lost its lock. The volume refuses all changes
// until the unlock, so the run could not remove its drafts. The next sync ends the copy.
func (t *volumeTarget) changeDraft(change func() error) error {
	err := change()
	if err == nil || lcfs.KindOf(err) != lcfs.IO {
		return err
	}
	if ended, _ := t.hasEnded(t.run); !ended {
		return err
	}
	_ = t.volume.Files().Unlock(t.ctx, t.lockOfRun(t.run)) // otherwise the change fails again
	return change()
}

// Remove removes a draft.
func (t *volumeTarget) Remove(path string) error {
	return t.changeDraft(func() error { return t.Root.Remove(path) })
}

func (t *volumeTarget) checkName(name string) error {
	if name == t.snapshots {
		return errors.New("the volume shows its snapshots under this name")
	}
	return nil
}

func ctimeInVolume(info iofs.FileInfo) int64 { return fs.AttrOf(info).Ctime }

// inodeOf returns the number of a file on either side, or 0. info may be nil.
func inodeOf(info iofs.FileInfo) uint64 {
	if info == nil {
		return 0
	}
	return cmp.Or(uint64(fs.AttrOf(info).Ino), platform.InodeOf(info))
}

func (t *volumeTarget) inspect(it item) (iofs.FileInfo, error) {
	if it.dir.isNew {
		return nil, nil
	}
	info, err := t.Lstat(it.to())
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	return info, err
}

func (t *volumeTarget) isReadable(it item) bool {
	if t.hasLosses == nil || !t.hasLosses() {
		return true
	}
	s, err := t.volume.Safety(t.ctx, t.dir+"/"+it.to())
	return err == nil && s.Spare >= 0 && s.Faults == 0
}

// choosePerm returns the permissions to ask for. Outside Linux, the directory limits them instead
// of a umask, so the users who may read a file may write it there, too.
func (t *volumeTarget) choosePerm(perm, onWindows iofs.FileMode) iofs.FileMode {
	switch {
	case t.system == "windows":
		return onWindows
	case !platform.Native && perm&0o200 != 0:
		return perm | perm&0o044>>1
	}
	return perm
}

func (t *volumeTarget) makeDir(it item, perm iofs.FileMode) error {
	return t.Mkdir(it.to(), t.choosePerm(perm, 0o777))
}

func (t *volumeTarget) createDraft(d draft, perm iofs.FileMode) (draftFile, error) {
	if perm = t.choosePerm(perm, 0o666); d.replacesFile() {
		perm = 0
	}
	var h *fs.Handle
	err := t.changeDraft(func() (err error) {
		h, err = t.OpenFile(d.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, perm)
		return err
	})
	if err != nil {
		return nil, err
	}
	if d.replacesFile() {
		if err := t.CopyAccess(d.to(), d.path); err != nil {
			_, _ = h.Close(), t.Remove(d.path) // otherwise the next put removes it
			return nil, err
		}
	}
	return h, nil
}

// adoptDraft shares the bytes of old with a new file. The run of old may wake up, and still has old
// open.
func (t *volumeTarget) adoptDraft(d draft, perm iofs.FileMode, old *oldDraft) (draftFile, error) {
	if !t.isReadable(item{dir: d.dir, name: path.Base(old.path)}) {
		return nil, errNotResumable
	}
	from, err := t.Open(old.path)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	out, err := t.createDraft(d, perm)
	if err != nil {
		return nil, err
	}
	err = errNotResumable
	if hasSameAccess(from, out) {
		err = fs.ShareStart(out.(*fs.Handle), from, old.size)
	}
	if err != nil {
		_, _ = out.Close(), t.Remove(d.path) // otherwise the next put removes it
		return nil, err
	}
	return out, nil
}

func hasSameAccess(old *fs.Handle, created draftFile) bool {
	oldInfo, err := old.Stat()
	newInfo, other := created.Stat()
	if err != nil || other != nil {
		return false
	}
	a, b := fs.AttrOf(oldInfo), fs.AttrOf(newInfo)
	return a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID
}

// sync also fails if the run's session has ended. The masters may have gone back then, and have
// forgotten bytes of the drafts that they had confirmed.
func (t *volumeTarget) sync() error {
	if err := t.volume.Sync(t.ctx); err != nil {
		return err
	}
	return t.checkRun()
}

func (t *volumeTarget) checkRun() error {
	ended, err := t.hasEnded(t.run)
	if ended {
		return errSessionEnded
	}
	return err
}

func (t *volumeTarget) rename(d draft) error {
	if d.old == nil {
		if err := t.RenameNoReplace(d.path, d.to()); !errors.Is(err, iofs.ErrExist) {
			return err
		}
	}
	switch old, err := t.Lstat(d.to()); {
	case errors.Is(err, iofs.ErrNotExist):
	case err != nil:
		return err
	case old.IsDir(): // the rename fails
	case d.isOvertakenBy(old):
		return overtakenError{old}
	case old.Mode().IsRegular() && !d.isLink:
		if err := t.CopyAccess(d.to(), d.path); err != nil {
			return err
		}
	}
	return t.Rename(d.path, d.to())
}

func (t *volumeTarget) listNames(dir string, most int) (names []string) {
	entries, _ := readDir(t.Root, dir, most)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
