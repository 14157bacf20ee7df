package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"lcfs/pkg/platform"
)

// localSource reads the files of this machine.
type localSource struct{}

func (localSource) stat(path string, follow bool) (fs.FileInfo, error) {
	stat := os.Lstat
	if follow {
		stat = os.Stat
	}
	info, err := stat(filepath.FromSlash(path))
	if err != nil {
		return nil, err
	}
	return classifyReparsePoint(info, filepath.FromSlash(path)), nil
}

// classifyReparsePoint makes a link or a file of an entry that package os calls irregular.
func classifyReparsePoint(info fs.FileInfo, path string) fs.FileInfo {
	if info.Mode().Type() != fs.ModeIrregular {
		return info
	}
	if target, err := os.Stat(path); err != nil || target.IsDir() {
		return reparsePoint{info, fs.ModeSymlink}
	}
	return reparsePoint{info, 0}
}

// A reparsePoint of Windows is a junction, or a file that OneDrive or the like fetches on demand.
type reparsePoint struct {
	fs.FileInfo
	kind fs.FileMode
}

func (p reparsePoint) Mode() fs.FileMode { return p.kind | p.FileInfo.Mode().Perm() }

func (localSource) open(path string, follow bool) (sourceFile, error) {
	flag := platform.PlainOpen
	if follow {
		flag = 0
	}
	return os.OpenFile(filepath.FromSlash(path), os.O_RDONLY|flag, 0)
}

func (localSource) readLink(path string) (string, error) {
	return os.Readlink(filepath.FromSlash(path))
}
func (localSource) list(dir string) ([]fs.DirEntry, error) {
	return os.ReadDir(filepath.FromSlash(dir))
}

// localRoot has the methods of os.Root that a copy uses.
type localRoot interface {
	commonRoot
	Name() string
	Lchown(path string, uid, gid int) error
	Mkdir(path string, perm fs.FileMode) error
	OpenFile(path string, flag int, perm fs.FileMode) (*os.File, error)
}

// localTarget writes below one directory of this machine.
type localTarget struct {
	localRoot
	system string

	naming sync.Mutex // held while a name is checked or created; guards each directory.names
}

// pathOf is for the calls that an os.Root lacks.
func (t *localTarget) pathOf(path string) string {
	return filepath.FromSlash(joinTyped(t.Name(), path))
}

func (t *localTarget) Lchtimes(path string, _, modified time.Time) error {
	return platform.SetLinkTime(t.pathOf(path), modified)
}

func (t *localTarget) checkName(name string) error { return checkLocalName(t.system, name) }

func (t *localTarget) inspect(it item) (fs.FileInfo, error) {
	if it.dir.isNew { // rename and makeDir check the name
		return nil, nil
	}
	t.naming.Lock()
	defer t.naming.Unlock()
	return t.findExactName(it)
}

// findExactName fails if the disk takes the item's name for another one. naming is held.
func (t *localTarget) findExactName(it item) (fs.FileInfo, error) {
	info, err := t.Lstat(it.to())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil || it.name == "." {
		return info, err
	}
	info, key := classifyReparsePoint(info, t.pathOf(it.to())), foldName(it.name)
	if len(it.dir.names[key]) == 0 { // the list is missing, or older than the file
		it.dir.names = nameList{}
		for _, name := range t.listNames(it.dir.path, 0) {
			it.dir.names.add(name)
		}
	}
	switch spellings := it.dir.names[key]; {
	case slices.ContainsFunc(spellings, it.isSpelled):
		return info, nil
	case len(spellings) > 0:
		return nil, fmt.Errorf("this disk takes the name for %+q, which exists", spellings[0])
	}
	return nil, errors.New("this disk takes the name for another one, which exists")
}

func (t *localTarget) makeDir(it item, perm fs.FileMode) error {
	t.naming.Lock()
	defer t.naming.Unlock()
	return t.Mkdir(it.to(), perm)
}

func (t *localTarget) createDraft(d draft, perm fs.FileMode) (draftFile, error) {
	switch {
	case t.system == "windows": // no rename would replace a read-only file
		perm = 0o666
	case d.replacesFile():
		perm = 0o600
	}
	f, err := t.OpenFile(d.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return nil, err
	}
	out := lockDraft(d, f)
	if !d.replacesFile() {
		return out, nil
	}
	if err := t.copyAccess(d, d.old); err != nil {
		_, _ = f.Close(), t.Remove(d.path) // otherwise the next get removes it
		return nil, err
	}
	return out, nil
}

func lockDraft(d draft, f *os.File) localDraft {
	_ = platform.Lock(f, 0) // without locks, no get removes or resumes a draft
	if d.replacesFile() {
		return localDraft{f, (*os.File).Sync}
	}
	return localDraft{f, platform.WriteBack}
}

// adoptDraft renames old. So only one get has it, and a get that has just closed it cannot publish
// it.
func (t *localTarget) adoptDraft(d draft, perm fs.FileMode, old *oldDraft) (_ draftFile, err error) {
	if !t.isAbandoned(old) {
		return nil, errNotResumable
	}
	empty, err := t.createDraft(d, perm)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = t.Remove(d.path) // otherwise the next get removes it
		}
	}()
	want, err := empty.Stat()
	if err = cmp.Or(err, empty.Close()); err == nil {
		err = platform.RetryWhileOpen(func() error { return t.Rename(old.path, d.path) })
	}
	if err != nil {
		return nil, err
	}
	old.isListed = false
	return t.reopenDraft(d, want)
}

// reopenDraft opens a draft for writing, if it has the owner and the permissions of want.
func (t *localTarget) reopenDraft(d draft, want fs.FileInfo) (draftFile, error) {
	is, err := t.Lstat(d.path)
	if err != nil {
		return nil, err
	}
	uid, gid := platform.OwnerOf(is)
	if wantUID, wantGID := platform.OwnerOf(want); uid != wantUID || gid != wantGID || is.Mode() != want.Mode() {
		return nil, errNotResumable
	}
	isReadOnly := is.Mode()&0o600 != 0o600
	if isReadOnly {
		_ = t.Chmod(d.path, is.Mode()|0o600) // otherwise the open fails
	}
	f, err := t.OpenFile(d.path, os.O_RDWR|platform.PlainOpen, 0)
	if err != nil {
		return nil, err
	}
	if isReadOnly {
		if err := f.Chmod(is.Mode()); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return lockDraft(d, f), nil
}

// copyAccess gives a draft the group and the permissions of old, as far as this user and the disk
// allow. If the group cannot stay, no user gains a right.
func (t *localTarget) copyAccess(d draft, old fs.FileInfo) error {
	_, gid := platform.OwnerOf(old)
	perm := old.Mode().Perm()
	if t.system != "windows" && t.Lchown(d.path, -1, gid) != nil {
		ofBoth := (perm >> 3) & perm & 0o7 // of the group, and of all others
		perm = perm&0o700 | ofBoth<<3 | ofBoth
	} else if err := platform.CopyAccessList(t.pathOf(d.to()), t.pathOf(d.path)); err != nil {
		return fmt.Errorf("the access list of the old file cannot be kept: %w", err)
	}
	if t.system != "windows" {
		_ = t.Chmod(d.path, perm) // some disks have no permissions
	}
	return nil
}

// A localDraft has its bytes on the disk after Close.
type localDraft struct {
	*os.File
	flush func(*os.File) error
}

func (f localDraft) Close() error { return cmp.Or(f.flush(f.File), f.File.Close()) }

func (t *localTarget) isReadable(item) bool { return true }

func (t *localTarget) sync() error { return nil } // a localDraft does that

func (t *localTarget) checkRun() error { return nil }

func (t *localTarget) rename(d draft) error {
	t.naming.Lock()
	defer t.naming.Unlock()
	old, err := t.findExactName(d.item)
	switch {
	case err != nil:
		return err
	case old == nil:
	case old.IsDir():
		return syscall.EISDIR
	case t.system == "windows" && old.Mode()&0o200 == 0:
		return errors.New("the old file is read-only")
	case d.isOvertakenBy(old):
		return overtakenError{old}
	case old.Mode().IsRegular() && !d.isLink:
		if err := t.copyAccess(d, old); err != nil {
			return err
		}
		if uid, _ := platform.OwnerOf(old); uid != os.Geteuid() {
			_ = t.Lchown(d.path, uid, -1) // only root may
		}
	}
	err = platform.RetryWhileOpen(func() error { return t.Rename(d.path, d.to()) })
	if err == nil && d.dir.names != nil {
		d.dir.names.add(d.name)
	}
	return err
}

// Remove removes a draft. Wine lacks the call that an os.Root needs for that, and a draft's random
// name exists nowhere else.
func (t *localTarget) Remove(draft string) error {
	err := t.localRoot.Remove(draft)
	if err != nil && t.system == "windows" {
		err = os.Remove(t.pathOf(draft))
	}
	return err
}

func (t *localTarget) listNames(dir string, most int) []string {
	f, err := t.OpenFile(dir, os.O_RDONLY|platform.OnlyDir, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(most)
	return names
}

// isAbandoned looks twice: a draft has no lock between its Close and its rename, and a link has
// none at all.
func (t *localTarget) isAbandoned(old *oldDraft) bool {
	const pause = 200 * time.Millisecond
	if !t.isUnlocked(old.path) {
		return false
	}
	time.Sleep(pause)
	return t.isUnlocked(old.path)
}

func (t *localTarget) isUnlocked(path string) bool {
	if info, err := t.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return err == nil && isLink(info)
	}
	f, err := t.OpenFile(path, os.O_RDONLY|platform.PlainOpen, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return platform.Lock(f, platform.Shared|platform.NoWait) == nil
}
