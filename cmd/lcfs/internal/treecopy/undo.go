package treecopy

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"lcfs/internal/undoplan"
	"lcfs/pkg/fault"
)

const (
	stepsBeside = 32 // steps that run in parallel; each mostly waits for the masters
	// stepsInRun steps in a row go to one goroutine. So the goroutines seldom wait for the same
	// directory, and each reuses those that it has opened.
	stepsInRun = 64
)

// ErrChanged means that a step has not found the file that its plan expects.
var ErrChanged = errors.New("it has changed since the plan was made")

// Undoer carries out the plan of 'lcfs undo'. It follows no symbolic link, and overwrites no file.
type Undoer struct {
	*Copier
	Top       *Dir   // of the mount
	Snapshots string // the name under which directories show their snapshots
	// Ended is called after each step, possibly by several goroutines at once.
	Ended func(undoplan.Step, error)
	Fault *fault.Set // the process can die at undo.drafted and undo.stepped

	device  uint64   // of Top
	made    sync.Map // the inode that a step has created, by undoplan.Path
	unsafe  sync.Map // the paths of the directories that have not got their permissions
	changed sync.Map // the inodes whose ctime a step has changed
}

// RunStages runs all steps, also after one has failed, and makes them durable. Once ctx ends, it
// starts no further step.
func (u *Undoer) RunStages(ctx context.Context, stages [][]undoplan.Step) error {
	top, err := u.Top.statExisting(".")
	if err != nil {
		return err
	}
	u.device = top.Dev
	running := make(chan struct{}, stepsBeside)
	for _, steps := range stages {
		var stage sync.WaitGroup
		for run := range slices.Chunk(steps, min(len(steps)/stepsBeside+1, stepsInRun)) {
			running <- struct{}{}
			stage.Go(func() {
				u.runSteps(ctx, run)
				<-running
			})
		}
		stage.Wait()
	}
	return u.Top.Sync()
}

// stepRunner runs some steps of one stage.
type stepRunner struct {
	*Undoer
	dirs map[string]*Dir // by their paths below Top; checked against the plan
}

func (u *Undoer) runSteps(ctx context.Context, steps []undoplan.Step) {
	const mostOpen = 8
	r := stepRunner{u, map[string]*Dir{}}
	defer r.closeDirs()
	for i := 0; i < len(steps) && ctx.Err() == nil; i++ {
		err := r.runStep(steps[i])
		if err != nil && steps[i].Action == undoplan.Permit {
			u.unsafe.Store(string(steps[i].To.Path), true)
		}
		u.endStep()
		u.Ended(steps[i], err)
		if len(r.dirs) > mostOpen {
			r.closeDirs()
		}
	}
}

func (u *Undoer) endStep() { _ = u.Fault.At("undo.stepped") }

func (u stepRunner) closeDirs() {
	for _, dir := range u.dirs {
		dir.Close()
	}
	clear(u.dirs)
}

func (u stepRunner) runStep(s undoplan.Step) (err error) {
	for dir := path.Dir(string(s.To.Path)); dir != "." && dir != "/"; dir = path.Dir(dir) {
		if _, found := u.unsafe.Load(dir); found {
			return u.Top.pathError("bring back", string(s.To.Path), errors.New("a directory above lacks its old permissions"))
		}
	}
	var from, like sourceFile
	to, err := u.findFile(s.To, s.Action == undoplan.Permit || s.Action == undoplan.SetTimes)
	if err == nil && s.From != (undoplan.File{}) {
		from, err = u.findFile(s.From, true)
	}
	if err == nil && s.Like != nil {
		like, err = u.findFile(*s.Like, true)
		from.like = &like
	}
	switch {
	case err != nil:
		return err
	case s.Closed:
		permissions := cmp.Or(from.like, &from)
		permissions.Mode = undoplan.CloseMode(permissions.Mode)
	}
	if s.Action != undoplan.Permit && s.Action != undoplan.SetTimes {
		defer func() { err = to.dir.explainReadOnly(err) }()
	}
	switch {
	case s.Action == undoplan.Remove:
		u.changed.Store(s.To.Ino, true) // its other names get a new ctime
		return removePlanned(to, s.To)
	case s.Action == undoplan.Move:
		return u.moveFile(from, to, s.Inside)
	case s.Action == undoplan.Permit && s.To.Ino != 0 && u.hasNewPermissions(to.Stat_t, s.To.Version):
		return to.dir.pathError("set attributes of", to.name, ErrChanged)
	case s.Action == undoplan.Permit:
		u.changed.Store(to.Ino, true)
		return to.dir.pathError("set attributes of", to.name, matchPermissions(like, to))
	case s.Action == undoplan.SetTimes:
		return to.dir.pathError("set times of", to.name,
			unix.UtimesNanoAt(to.dir.Fd(), to.name, []unix.Timespec{like.Atim, like.Mtim}, unix.AT_SYMLINK_NOFOLLOW))
	}
	return u.createFile(s, from, to)
}

// removePlanned removes a name. In a tree that was set aside, it makes a read-only directory
// writable for good.
func removePlanned(f sourceFile, planned undoplan.File) error {
	isDir := planned.Mode&unix.S_IFMT == unix.S_IFDIR
	isAside := func(name string) bool { _, stamp := undoplan.CutStamp(name); return stamp != "" }
	err := f.dir.removeName(f.name, isDir)
	if !errors.Is(err, unix.EACCES) || !slices.ContainsFunc(strings.Split(path.Dir(string(planned.Path)), "/"), isAside) {
		return err
	}
	if is, e := f.dir.statExisting("."); e != nil || unix.Chmod(procFDPath(f.dir.f), is.Mode&0o7777|0o200) != nil {
		return err
	}
	return f.dir.removeName(f.name, isDir)
}

// findFile opens the directory of a name, and checks both against the plan. Stat_t is nil for a
// free name.
func (u stepRunner) findFile(want undoplan.File, mustExist bool) (f sourceFile, err error) {
	whole := string(want.Path)
	if want.Snapshot != "" {
		whole = path.Join(u.Snapshots, want.Snapshot, whole)
	}
	if f.dir, err = u.findDir(path.Dir(whole), want); err != nil {
		return f, err
	}
	f.name, f.exact = path.Base(whole), true
	if f.Stat_t, err = f.dir.stat(f.name); err != nil {
		return f, err
	}
	var ok bool
	switch {
	case f.Stat_t == nil:
		ok = want.Ino == 0 && !mustExist
	case want.Path == "":
		ok = true
	case want.Snapshot != "":
		// A newer snapshot may have got the name.
		ok = !IsPresent(f.Stat_t) && f.Ino&ownBits == want.Ino && want.Ctime == f.Ctim.Nano()
	case want.Ino == 0:
		ok = mustExist && f.Ino == u.findMade(want.Path)
	default:
		ok = u.isUnchanged(f.Stat_t, want.Version)
	}
	if !ok {
		err = f.dir.pathError("find", f.name, ErrChanged)
	}
	return f, err
}

// IsPresent reports whether a file of a mount belongs to the present, and not to the snapshots.
func IsPresent(is *unix.Stat_t) bool { return is.Ino <= ownBits }

// findDir returns the directory of a planned name.
func (u stepRunner) findDir(below string, want undoplan.File) (*Dir, error) {
	if dir := u.dirs[below]; dir != nil {
		return dir, nil
	}
	dir, err := u.Top.reachDir(below)
	if err != nil {
		return nil, err
	}
	if want.Snapshot == "" {
		is, err := dir.statExisting(".")
		if err != nil || is.Dev != u.device ||
			below != "." && is.Ino != cmp.Or(want.Dir, u.findMade(undoplan.Path(below))) {
			dir.Close()
			return nil, cmp.Or(err, dir.pathError("open", "", ErrChanged))
		}
		dir.plain = dir.lacksACL(".", acls[1]) && is.Mode&unix.S_ISGID == 0 && int(is.Uid) == os.Geteuid()
	}
	u.dirs[below] = dir
	return dir, nil
}

// reachDir opens a directory far below d, for calls that need no right to read it.
func (d *Dir) reachDir(below string) (*Dir, error) {
	at := d
	for name := range strings.SplitSeq(below, "/") {
		f, err := at.OpenFile(name, unix.O_PATH|unix.O_DIRECTORY, 0)
		if at != d {
			at.Close()
		}
		if err != nil {
			return nil, err
		}
		at = at.newSubdir(name, f)
	}
	return at, nil
}

func (u *Undoer) findMade(at undoplan.Path) uint64 {
	value, _ := u.made.Load(at)
	ino, _ := value.(uint64)
	return ino
}

// isUnchanged reports whether a file is the planned version. The names in a directory may change.
func (u *Undoer) isUnchanged(is *unix.Stat_t, want undoplan.Version) bool {
	_, ours := u.changed.Load(is.Ino)
	return is.Ino == want.Ino && (is.Mode&unix.S_IFMT == unix.S_IFDIR ||
		is.Size == want.Size && is.Mtim.Nano() == want.Mtime && (ours || is.Ctim.Nano() == want.Ctime))
}

// hasNewPermissions reports whether another program has changed a file's permissions since the
// plan. Once the names in a directory have changed too, only its mode can tell.
func (u *Undoer) hasNewPermissions(is *unix.Stat_t, want undoplan.Version) bool {
	_, ours := u.changed.Load(is.Ino)
	return is.Mode != want.Mode || !ours && is.Mtim.Nano() == want.Mtime && is.Ctim.Nano() != want.Ctime
}

// moveFile renames a file to a free name.
func (u *Undoer) moveFile(from, to sourceFile, inside []undoplan.Version) error {
	if inside != nil {
		planned := map[uint64]undoplan.Version{}
		for _, v := range inside {
			planned[v.Ino] = v
		}
		if err := u.checkContent(from, planned); err != nil {
			return err
		}
	}
	return u.renameUnchanged(from, to.dir, to.name, unix.RENAME_NOREPLACE)
}

// renameUnchanged renames a file, and takes that back if another program has changed or replaced
// the file since it was examined.
func (u *Undoer) renameUnchanged(f sourceFile, dir *Dir, name string, flags uint) error {
	u.changed.Store(f.Ino, true)
	if err := renamePlanned(f.dir, f.name, dir, name, flags); err != nil {
		return f.dir.pathError("rename", f.name, err)
	}
	is, err := dir.stat(name)
	if err != nil || is == nil || u.isUnchanged(is, undoplan.Version{Ino: f.Ino, Size: f.Size, Mtime: f.Mtim.Nano()}) {
		return err
	}
	if err := unix.Renameat2(dir.Fd(), name, f.dir.Fd(), f.name, flags); err != nil {
		return dir.pathError("move back the changed file", name, err)
	}
	return f.dir.pathError("rename", f.name, ErrChanged)
}

func renamePlanned(from *Dir, name string, to *Dir, newName string, flags uint) error {
	err := unix.Renameat2(from.Fd(), name, to.Fd(), newName, flags)
	if errors.Is(err, unix.EEXIST) || errors.Is(err, unix.ENOENT) {
		return ErrChanged
	}
	return err
}

// checkContent fails if a directory contains anything but the planned versions.
func (u *Undoer) checkContent(f sourceFile, planned map[uint64]undoplan.Version) error {
	return f.dir.forEachInSubdir(f.name, f.Stat_t, func(dir *Dir, name string, is *unix.Stat_t) error {
		switch {
		case !u.isUnchanged(is, planned[is.Ino]):
			return dir.pathError("set aside", name, ErrChanged)
		case isDir(is) && !planned[is.Ino].Leaves:
			return u.checkContent(sourceFile{dir: dir, name: name, Stat_t: is}, planned)
		}
		return nil
	})
}

// createFile runs a step that creates a name. The file gets that name only when it is complete.
func (u *Undoer) createFile(s undoplan.Step, from, to sourceFile) error {
	return u.installDraft(s, to, u.createDraft(s, from, to.dir))
}

// installDraft gives the file s.Aside the name to. If that fails, or if its creation has ended with
// the error err, installDraft removes the file.
func (u *Undoer) installDraft(s undoplan.Step, to sourceFile, err error) error {
	dir, aside := to.dir, string(s.Aside)
	if errors.Is(err, unix.EEXIST) {
		return err
	}
	draft, missing := dir.statExisting(aside)
	if missing != nil {
		return cmp.Or(err, missing)
	}
	_ = u.Fault.At("undo.drafted")
	if err == nil && to.Stat_t != nil {
		err = u.renameUnchanged(to, dir, aside, unix.RENAME_EXCHANGE)
	} else if err == nil {
		err = dir.pathError("make", to.name, renamePlanned(dir, aside, dir, to.name, unix.RENAME_NOREPLACE))
	}
	if err == nil {
		u.made.LoadOrStore(s.To.Path, draft.Ino)
	} else if is, e := dir.statExisting(aside); e == nil && is.Ino == draft.Ino && is.Mtim == draft.Mtim {
		_ = os.Remove(dir.procPath(aside)) // otherwise it goes with the files that are set aside
	}
	return err
}

func (u *Undoer) createDraft(s undoplan.Step, from sourceFile, dir *Dir) error {
	switch name := string(s.Aside); s.Action {
	case undoplan.Copy:
		return u.copyNonDirectory(from, dir, name, !dir.plain || from.like != nil)
	case undoplan.Link:
		u.changed.Store(from.Ino, true)
		first := &firstCopy{is: inode{from.Dev, from.Ino}, path: from.dir.procPath(from.name)}
		return dir.pathError("link", name, u.addHardLink(first, dir, name))
	case undoplan.MakeDir:
		made, err := dir.createDir(name, *cmp.Or(from.like, &from))
		if err != nil {
			return err
		}
		defer made.Close()
		is, err := made.statExisting(".")
		if err != nil {
			return err
		}
		u.made.Store(s.To.Path, is.Ino) // by its name, another user could slip in another directory
		if from.like == nil {
			return nil
		}
		removeInheritedACLs(procFDPath(made.f))
		from.like.Mode |= 0o700
		return made.pathError("set attributes of", "", copyPermissions(from, nil, made.f))
	}
	return errors.New("the mount plans a step that this lcfs does not know; use the mount's version")
}
