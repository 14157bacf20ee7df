package treecopy

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"lcfs/internal/undoplan"
)

// restoreRun is the state of one call of Run. An Undoer checks, drafts and renames for it.
type restoreRun struct {
	*Restorer
	undoer    *Undoer
	in        *dirPair
	past, now *Dir // of in
}

// Run makes the changes of a plan, and calls done after each one that has succeeded. It refuses a
// file that has changed since Compare. Once ctx ends, it starts no further change.
func (r *Restorer) Run(ctx context.Context, plan *Plan, done func(*Change)) {
	run := &restoreRun{Restorer: r, undoer: &Undoer{Copier: r.Copier, Fault: r.Fault}}
	defer func() { closeDirs(run.past, run.now) }()
	for was, keeper := range plan.keepers {
		r.noteCopy(was, keeper)
		run.undoer.changed.Store(keeper.is.ino, true) // by a new link
	}
	for _, c := range slices.Concat(plan.parents, plan.Changes) {
		if ctx.Err() != nil {
			break
		}
		if err := run.runChange(ctx, c); err != nil {
			r.Failed(err)
		} else if c.makes == nil {
			done(c)
		}
		run.undoer.endStep()
	}
	for _, c := range slices.Backward(plan.parents) {
		if c.is != nil && c.was.Mode&0o700 != 0o700 {
			permit := &Change{Outcome: Permitted, in: c.in, name: c.name, was: c.was, is: c.is}
			if err := run.runChange(ctx, permit); err != nil {
				r.Failed(err)
			}
		}
	}
}

func (r *restoreRun) runChange(ctx context.Context, c *Change) (err error) {
	if c.in != r.in {
		closeDirs(r.past, r.now)
		r.in = nil
		if r.past, r.now, err = c.in.open(); err != nil {
			return err
		}
		r.in = c.in
	}
	if r.now == nil {
		return c.in.dir.pathError("bring back", c.name, errors.New("its directory has not come back"))
	}
	from, to := c.findFiles(r.past, r.now)
	if to.Stat_t, err = r.now.stat(c.name); err != nil {
		return err
	}
	if !r.isAsPlanned(c, to.Stat_t) {
		return r.now.pathError("bring back", c.name, ErrChanged)
	}
	if c.Outcome != Permitted {
		if c.in.wasReadOnly && r.now.isReadOnly() && r.now.setWritable(true) == nil {
			defer func() { err = cmp.Or(err, r.now.setWritable(false)) }()
		}
		defer func() { err = r.now.explainReadOnly(err) }()
	}
	switch {
	case c.makes != nil:
		return r.makeParent(c, from, to)
	case c.Outcome == Back:
		return r.copyEntry(ctx, from, r.now, c.name, true)
	case c.Outcome == SetAside:
		return r.undoer.renameUnchanged(to, r.now, c.Aside, unix.RENAME_NOREPLACE)
	case c.Outcome == Permitted:
		r.undoer.changed.Store(to.Ino, true)
		return r.now.pathError("set attributes of", c.name, matchPermissions(from, to))
	case isDir(c.was):
		return r.replaceByDir(ctx, c, from, to)
	}
	return r.replaceByFile(ctx, c, from, to)
}

// isAsPlanned reports whether a name still has the version that Compare has seen. The file may have
// got its old mode through another name.
func (r *restoreRun) isAsPlanned(c *Change, is *unix.Stat_t) bool {
	if is == nil || c.is == nil {
		return is == c.is
	}
	want := undoplan.Version{Ino: c.is.Ino, Size: c.is.Size, Mtime: c.is.Mtim.Nano(), Ctime: c.is.Ctim.Nano()}
	return is.Dev == c.is.Dev && r.undoer.isUnchanged(is, want) &&
		(c.Outcome != Permitted || is.Mode == c.is.Mode || is.Mode == c.was.Mode)
}

// makeDir gives an empty directory the name to, and opens it.
func (r *restoreRun) makeDir(c *Change, from, to sourceFile) (*Dir, error) {
	step := undoplan.Step{Action: undoplan.MakeDir, Aside: undoplan.Path(c.Aside)}
	if err := r.undoer.createFile(step, from, to); err != nil {
		return nil, err
	}
	return r.now.openExpectedDir(c.name, &unix.Stat_t{Dev: c.in.is.dev, Ino: r.undoer.findMade(step.To.Path)})
}

// makeParent makes a directory above a target, without its other content. The directory has its
// permissions before it has its name, as no later run would compare them.
func (r *restoreRun) makeParent(c *Change, from, to sourceFile) error {
	from.like = &sourceFile{dir: from.dir, name: from.name, Stat_t: new(*from.Stat_t)} // its mode changes
	made, err := r.makeDir(c, from, to)
	if err != nil {
		return err
	}
	defer made.Close()
	if c.is, err = made.statExisting("."); err == nil {
		c.makes.is = inodeOf(c.is)
	}
	return err
}

// replaceByDir exchanges a file with an empty directory, and fills that.
func (r *restoreRun) replaceByDir(ctx context.Context, c *Change, from, to sourceFile) error {
	made, err := r.makeDir(c, from, to)
	if err != nil {
		return err
	}
	defer made.Close()
	return r.copyDirContent(ctx, from, made, true)
}

// replaceByFile creates the old file under the name that the present file is to get, and then
// exchanges the two, so that the name always exists.
func (r *restoreRun) replaceByFile(ctx context.Context, c *Change, from, to sourceFile) (err error) {
	draft := c.Aside
	switch left := r.findLeftoverCopy(ctx, c, from); left {
	case "":
		err = r.copyEntry(ctx, from, r.now, draft, true)
	case undoplan.AsideName(c.name, r.Now, 0):
		draft = left // so c.Aside has a number, and a later run would miss the copy there
	default:
		if err := r.renameToFreeName(left, draft); err != nil {
			return err
		}
	}
	if err := r.undoer.installDraft(undoplan.Step{Aside: undoplan.Path(draft)}, to, err); err != nil {
		return err
	}
	r.noteRename(inodeOf(c.was), r.now, draft, c.name)
	if draft == c.Aside {
		return nil
	}
	return r.renameToFreeName(draft, c.Aside) // the user has seen that name in the plan
}

func (r *restoreRun) renameToFreeName(from, to string) error {
	return r.now.pathError("rename", from, unix.Renameat2(r.now.Fd(), from, r.now.Fd(), to, unix.RENAME_NOREPLACE))
}

// findLeftoverCopy returns the name of a copy of the old file that a killed run created but did not
// exchange, or "".
func (r *restoreRun) findLeftoverCopy(ctx context.Context, c *Change, from sourceFile) string {
	stem, _ := undoplan.CutStamp(undoplan.AsideName(c.name, r.Now, 0))
	for _, name := range c.in.leftovers[stem] {
		is, err := r.now.stat(name)
		if err != nil || is == nil || is.Nlink > 1 || from.Nlink > 1 {
			continue
		}
		left := sourceFile{dir: r.now, name: name, Stat_t: is}
		reason, err := comparePermissions(from, left)
		if reason == "" && err == nil && r.compareContent(ctx, from, left) == "" {
			return name
		}
	}
	return ""
}
