package treecopy

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Outcome is the action that a Restorer takes for a file.
type Outcome int

// The outcomes. A Restorer never deletes or overwrites a file.
const (
	Stays     Outcome = iota // the file is unchanged
	Back                     // the file is missing and comes back; a directory, with its content
	Replaced                 // the content differs; the present file is kept under another name
	Permitted                // the content is the same; the file gets its owner and mode back
)

// Restorer restores files from a snapshot. If the process is killed, the next run resumes the work.
type Restorer struct {
	*Copier
	Dry bool // only report, change nothing
	// Kept and Now are appended to the name of a replaced file. Kept must be the same in every run.
	Kept, Now string
	Told      func(o Outcome, path string)
	// Plan is filled by a dry run. A real run with the same Plan makes only the planned changes.
	Plan     Plan
	Compared Comparisons // may be nil
}

// Plan holds the changes that a dry run has reported.
type Plan map[named]fate

type named struct {
	dir  inode
	name string
}

type fate struct {
	Outcome
	is inode // the file that has the name now, if any
}

// planOrCheckChange adds a change to the plan in a dry run. In a real run it refuses a change that
// is not in the plan.
func (r *Restorer) planOrCheckChange(o Outcome, now *Dir, name string, is *unix.Stat_t) error {
	if r.Plan == nil {
		return nil
	}
	var dir unix.Stat_t
	if err := unix.Fstat(int(now.f.Fd()), &dir); err != nil {
		return now.pathError("stat", "", err)
	}
	key, will := named{inode{dir.Dev, dir.Ino}, name}, fate{Outcome: o}
	if is != nil {
		will.is = inode{is.Dev, is.Ino}
	}
	if r.Dry {
		r.Plan[key] = will
	} else if r.Plan[key] != will {
		return now.pathError("bring back", name, errors.New("it has changed since it was shown: run this again"))
	}
	return nil
}

// Path restores the file or directory at the path rest, with its missing parent directories. past
// is a directory in the snapshot, and now is the same directory in the present.
func (r *Restorer) Path(ctx context.Context, past, now *Dir, rest []string) error {
	name := rest[0]
	was, err := past.stat(name)
	if err == nil && was == nil {
		err = past.pathError("find", name, unix.ENOENT)
	}
	if err != nil {
		return err
	}
	if len(rest) == 1 {
		return r.restoreEntry(ctx, sourceFile{dir: past, name: name, Stat_t: was}, now)
	}
	is, err := now.stat(name)
	if err != nil {
		return err
	}
	if is == nil {
		return r.restoreBelowMissingDir(ctx, sourceFile{dir: past, name: name, Stat_t: was}, now, rest)
	}
	return r.withBothDirs(sourceFile{dir: past, name: name, Stat_t: was}, now, is, func(past, now *Dir) error {
		return r.Path(ctx, past, now, rest[1:])
	})
}

// withBothDirs opens a directory in the snapshot and in the present, and calls do.
func (r *Restorer) withBothDirs(from sourceFile, now *Dir, is *unix.Stat_t, do func(past, now *Dir) error) error {
	p, err := from.dir.openExpectedDir(from.name, from.Stat_t)
	if err != nil {
		return err
	}
	defer p.Close()
	n, err := now.openExpectedDir(from.name, is)
	if err != nil {
		return err
	}
	defer n.Close()
	return do(p, n)
}

// restoreBelowMissingDir implements Path if the first directory of rest is missing. It recreates
// that directory without its other content.
func (r *Restorer) restoreBelowMissingDir(ctx context.Context, from sourceFile, now *Dir, rest []string) error {
	if err := r.planOrCheckChange(Back, now, from.name, nil); err != nil {
		return err
	}
	if r.Dry {
		r.Told(Back, now.path(filepath.Join(rest...)))
		return nil
	}
	past, err := from.dir.openExpectedDir(from.name, from.Stat_t)
	if err != nil {
		return err
	}
	defer past.Close()
	made, err := now.createDir(from.name)
	if err != nil {
		return err
	}
	defer made.Close()
	removeInheritedACLs(procFDPath(made.f))
	if err := copyAttributes(from, past.f, made.f); err != nil {
		return made.pathError("set attributes of", "", err)
	}
	all := *r
	all.Plan = nil // the plan has no entries below a missing directory
	return all.Path(ctx, past, made, rest[1:])
}

// All restores the whole content of a directory.
func (r *Restorer) All(ctx context.Context, past, now *Dir) error {
	names, err := past.listNames()
	if err != nil {
		return err
	}
	for _, name := range names {
		if ctx.Err() != nil {
			return nil
		}
		was, err := past.stat(name)
		if err == nil && was != nil {
			err = r.restoreEntry(ctx, sourceFile{dir: past, name: name, Stat_t: was}, now)
		}
		if err != nil {
			r.Failed(err)
		}
	}
	return nil
}

func (r *Restorer) restoreEntry(ctx context.Context, from sourceFile, now *Dir) error {
	is, err := now.stat(from.name)
	if err != nil {
		return err
	}
	const types = unix.S_IFMT
	if from.Mode&types == unix.S_IFDIR && (is == nil || is.Mode&types != unix.S_IFDIR) {
		if past, err := from.dir.Dir(from.name); err == nil {
			past.Close()
		} else if errors.Is(err, ErrLacking) {
			return err
		}
	}
	if is != nil && from.Mode&types == unix.S_IFDIR && is.Mode&types == unix.S_IFDIR {
		err := r.withBothDirs(from, now, is, func(past, now *Dir) error { return r.All(ctx, past, now) })
		if err != nil || hasSamePermissions(from, is) {
			return err
		}
		return r.restorePermissions(from, now, is)
	}
	same := is != nil && r.hasSameContent(ctx, from, sourceFile{dir: now, name: from.name, Stat_t: is})
	switch {
	case ctx.Err() != nil: // the comparison may be incomplete
		return nil
	case same && !hasSamePermissions(from, is):
		return r.restorePermissions(from, now, is)
	case same:
		r.Told(Stays, now.path(from.name))
		return nil
	case is != nil:
		return r.replaceFile(ctx, from, now, is)
	}
	if err := r.planOrCheckChange(Back, now, from.name, nil); err != nil {
		return err
	}
	if !r.Dry {
		if err := r.copyEntry(ctx, from, now, from.name, true); err != nil {
			return err
		}
	}
	r.Told(Back, now.path(from.name))
	return nil
}

// hasSamePermissions reports whether a file has the owner and mode that it had.
func hasSamePermissions(from sourceFile, is *unix.Stat_t) bool {
	return from.Mode == is.Mode && from.Uid == is.Uid && from.Gid == is.Gid
}

// restorePermissions restores the owner and mode of a file.
func (r *Restorer) restorePermissions(from sourceFile, now *Dir, is *unix.Stat_t) error {
	if err := r.planOrCheckChange(Permitted, now, from.name, is); err != nil {
		return err
	}
	if !r.Dry {
		src, err := from.dir.openExpectedFile(from.name, from.Stat_t, unix.O_PATH)
		if err != nil {
			return err
		}
		defer src.Close()
		f, err := now.openExpectedFile(from.name, is, unix.O_PATH)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := copyPermissions(from, src, f); err != nil {
			return now.pathError("set attributes of", from.name, err)
		}
	}
	r.Told(Permitted, now.path(from.name))
	return nil
}

// replaceFile creates the old file under the name that the present file is to get, and then
// exchanges the two, so that the name always exists. A directory is exchanged empty, and filled
// afterwards.
func (r *Restorer) replaceFile(ctx context.Context, from sourceFile, now *Dir, is *unix.Stat_t) error {
	if err := r.planOrCheckChange(Replaced, now, from.name, is); err != nil {
		return err
	}
	if r.Dry {
		r.Told(Replaced, now.path(from.name))
		return nil
	}
	kept, dir := from.name+r.Kept+r.Now, int(now.f.Fd())
	var made *Dir
	var err error
	if left := r.findLeftoverCopy(ctx, from, now); left != "" {
		err = now.pathError("rename", left, unix.Renameat2(dir, left, dir, kept, unix.RENAME_NOREPLACE))
	} else if from.Mode&unix.S_IFMT == unix.S_IFDIR {
		if made, err = now.createDir(kept); err == nil {
			defer made.Close()
		}
	} else {
		err = r.copyEntry(ctx, from, now, kept, true)
	}
	if err != nil {
		return err
	}
	if err := unix.Renameat2(dir, kept, dir, from.name, unix.RENAME_EXCHANGE); err != nil {
		return now.pathError("replace", from.name, err)
	}
	r.noteRename(now.path(kept), now.path(from.name))
	r.Told(Replaced, now.path(from.name))
	if made == nil {
		return nil
	}
	made.Path = now.path(from.name)
	return r.copyDirContent(ctx, from, made, true)
}

// findLeftoverCopy returns the name of a copy of the old file that a killed run created but did not
// exchange, or "".
func (r *Restorer) findLeftoverCopy(ctx context.Context, from sourceFile, now *Dir) string {
	if from.Mode&unix.S_IFMT == unix.S_IFDIR || from.Nlink > 1 || r.Kept == "" {
		return ""
	}
	for _, name := range now.namesContaining(r.Kept) {
		if strings.HasPrefix(name, from.name+r.Kept) {
			if is, err := now.stat(name); err == nil && is != nil && hasSamePermissions(from, is) &&
				r.hasSameContent(ctx, from, sourceFile{dir: now, name: name, Stat_t: is}) {
				return name
			}
		}
	}
	return ""
}
