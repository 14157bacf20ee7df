package ops

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"lcfs/fs/internal/metadata"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Flags of Rename, as in renameat2(2).
const (
	RenameNoReplace = 1
	RenameExchange  = 2
	RenameWhiteout  = 4
)

// replacedFiles holds the inodes that a rename has replaced. They stay open for a second or two: a
// program may have looked the name up before the rename, and must find the old inode or the new
// one.
type replacedFiles struct {
	mu       sync.Mutex
	old, new []func() // each releases a file; guarded by mu
}

func (r *replacedFiles) add(release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.new = append(r.new, release)
}

// takeDue is called every second, and returns the releases that are due.
func (r *replacedFiles) takeDue() (old []func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, r.old, r.new = r.old, r.new, nil
	return old
}

// Rename moves a name, and replaces an existing target unless the flags forbid that. RenameWhiteout
// leaves a whiteout under the old name, which hides the lower layers of an overlayfs. Kinds
// NotFound, Exist, NotDir, IsDir, NotEmpty, Invalid (a directory into itself, unknown flags),
// and at the border of a project CrossDomain, Quota, NotPermitted and TooManyLinks.
func (v *Volume) Rename(ctx context.Context, from lcfs.Ino, name string, to lcfs.Ino, newName string,
	flags uint32) error {
	if flags > RenameExchange && flags&^RenameNoReplace != RenameWhiteout {
		return &lcfs.Error{Op: "rename", Kind: lcfs.Invalid, Ino: from}
	}
	if _, ok := inheritedChange(ctx); ok {
		return nil
	}
	r := &renaming{from: from, name: name, to: to, newName: newName, flags: flags}
	if err := v.flushBeforeRename(ctx, r); err != nil {
		return err
	}
	var replaced lcfs.Ino
	var project lcfs.ProjectID
	change := func(tx *metadata.Tx) error {
		replaced = 0
		n, old, err := r.move(tx)
		if err != nil {
			return err
		}
		if completeRequest(ctx, tx, n); old == nil || old.Rec.Nlink > 0 {
			return nil
		}
		// In a mount, other programs may close the old file at any moment. And the masters may
		// refuse a rename across a border: a last close must not drop the data before their answer.
		if inoIfUnused(tx, old) != 0 || isForKernel(ctx) || r.across {
			replaced, project = old.Rec.Ino, old.Rec.Project()
			tx.Hold(old)
		}
		holdForKernel(ctx, tx, old)
		return nil
	}
	err := v.db.Change(ctx, change)
	if lcfs.KindOf(err) == lcfs.CrossDomain {
		err = v.renameAcrossProjects(ctx, r, change)
	}
	if err == nil && replaced != 0 {
		released := v.quotas.expectRoom(project)
		v.replaced.add(func() {
			v.releaseHandle(replaced)
			released()
		})
	}
	return err
}

// Move changes the names as Rename does, inside one border. It returns the moved inode, and the
// inode that had the new name, if any.
func Move(tx *metadata.Tx, from lcfs.Ino, name string, to lcfs.Ino, newName string,
	flags uint32) (n, old *metadata.Node, err error) {
	return (&renaming{from: from, name: name, to: to, newName: newName, flags: flags}).move(tx)
}

// renaming holds the arguments of Rename.
type renaming struct {
	from, to      lcfs.Ino
	name, newName string
	flags         uint32
	across        bool // the inodes may cross the border of a project (project_rename.go)
}

// resolve returns the inode n with the old name in src, and the inode old with the new name in dst,
// if there is one. It checks that the rename is allowed.
func (r *renaming) resolve(tx *metadata.Tx) (src, n, dst, old *metadata.Node, err error) {
	if src, n, err = resolveExisting(tx, "rename", r.from, r.name); err == nil {
		dst, old, err = tx.Resolve(r.to, r.newName)
	}
	if err == nil {
		err = checkNewName(dst, r.newName)
	}
	if err == nil && !r.across {
		err = tx.CheckBorder(src, dst)
	}
	if err == nil {
		err = checkRename(tx, src, n, dst, old, r.flags)
	}
	return src, n, dst, old, err
}

func (r *renaming) move(tx *metadata.Tx) (n, old *metadata.Node, err error) {
	src, n, dst, old, err := r.resolve(tx)
	if err != nil || old == n {
		return n, nil, err // two names of one inode: POSIX says that nothing happens
	}
	if old != nil && r.flags != RenameExchange {
		if err := tx.KeepBytesForOthers(old); err != nil {
			return nil, nil, err
		}
	}
	crossers, err := r.listCrossings(src, n, dst, old)
	if err != nil {
		return nil, nil, err
	}
	left, err := r.takeOverOldName(tx, src, dst, old)
	if err != nil {
		return nil, nil, err
	}
	now, ownMark, oldMark := max(tx.Now(src), tx.Now(dst), tx.Now(n)), findAsideMark(n), findAsideMark(old)
	if err := tx.Unlink(src, r.name, n); err != nil {
		return nil, nil, err
	}
	if old != nil {
		now = max(now, tx.Now(old))
		if err := tx.Unlink(dst, r.newName, old); err != nil {
			return nil, nil, err
		}
		tx.Edit(old).Ctime = now
	}
	if err := tx.Link(dst, r.newName, n); err != nil {
		return nil, nil, err
	}
	if left != nil {
		if err := tx.Link(src, r.name, left); err != nil {
			return nil, nil, err
		}
	}
	for _, c := range crossers {
		tx.CrossBorder(c.n, c.to)
	}
	Touch(tx, src, now)
	Touch(tx, dst, now)
	tx.Edit(n).Ctime = now
	if old != nil && left != old { // no run overwrites a file, so n has changed after the setting aside
		oldMark = cmp.Or(oldMark, now-1)
	}
	markAside(tx, n, r.name, r.newName, cmp.Or(oldMark, now))
	markAside(tx, left, r.newName, r.name, cmp.Or(ownMark, now))
	return n, old, nil
}

// markAside keeps the moment at which a file is set aside in its atime. The rename may get no edit,
// and 'lcfs clean-up' must tell its ctime from that of a later change. A directory keeps its first
// moment, by which the clean-up tells the files that have arrived since. n may be nil.
func markAside(tx *metadata.Tx, n *metadata.Node, from, to string, at int64) {
	_, before := undoplan.CutStamp(from)
	if before != "" && findAsideMark(n) != 0 && n.Rec.IsDir() {
		return
	}
	if _, stamp := undoplan.CutStamp(to); n != nil && stamp != "" && stamp != before {
		tx.Edit(n).Atime = max(at, n.Rec.Btime+1) // an earlier atime is no mark
	}
}

// findAsideMark returns the moment that markAside has kept, or 0. A file that takes the place of a
// marked one gets its mark, and so counts as later work. A run exchanges only its drafts, which are
// new copies or hard links. n may be nil.
func findAsideMark(n *metadata.Node) int64 {
	if n == nil {
		return 0
	}
	if r := &n.Rec; r.Btime < r.Atime && r.Atime != r.Mtime &&
		(r.Atime == r.Ctime || r.Atime < r.Ctime && (r.IsDir() || r.Nlink == 1)) {
		return r.Atime
	}
	return 0
}

// takeOverOldName returns the inode that takes over the old name in dir after a rename, or nil. A
// whiteout is a character device with number 0, and has the owner of the directory. The call also
// spends the cost of the rename, unless the masters weigh it at a border.
func (r *renaming) takeOverOldName(tx *metadata.Tx, dir, dst, old *metadata.Node) (*metadata.Node, error) {
	switch {
	case r.flags == RenameExchange:
		return old, nil
	case r.flags&RenameWhiteout != 0:
		return newInode(tx, dir, meta.TypeChar, 0, nameCost(r.newName), Caller{UID: dir.Rec.UID, GID: dir.Rec.GID})
	case old != nil || r.across:
		return nil, nil
	}
	return nil, tx.SpendAllowance(dst, nameCost(r.newName)-nameCost(r.name))
}

// flushBeforeRename commits the data of a file that is about to replace another file. Programs
// write a new file and rename it over the old one, and no crash may leave an empty file under that
// name. Any other file that gets a new name is treated as if it were closed.
func (v *Volume) flushBeforeRename(ctx context.Context, r *renaming) error {
	var replacing, moving lcfs.Ino
	err := v.db.Peek(ctx, func(tx *metadata.Tx) error {
		replacing, moving = 0, 0
		_, n, err := tx.Resolve(r.from, r.name)
		if err != nil || n == nil {
			return err
		}
		if !n.Rec.IsFile() && r.flags != RenameExchange {
			return nil
		}
		_, old, err := tx.Resolve(r.to, r.newName)
		switch {
		case err != nil || old == n:
		case old == nil:
			moving = n.Rec.Ino
		case r.flags == RenameExchange:
			replacing, moving = n.Rec.Ino, old.Rec.Ino
		default:
			replacing = n.Rec.Ino
		}
		return err
	})
	if err == nil && replacing != 0 {
		err = v.makeContentDurable(ctx, replacing)
	}
	if err != nil || moving == 0 {
		return err
	}
	v.data.NoteClose(moving)
	if err := v.commitUnlessDeferred(ctx, moving); lcfs.KindOf(err) == lcfs.Interrupted {
		return err
	}
	return nil // the file's programs learn of bytes that are lost or wait for room
}

func checkRename(tx *metadata.Tx, src, n, dst, old *metadata.Node, flags uint32) error {
	fail := func(k lcfs.Kind) error { return &lcfs.Error{Op: "rename", Kind: k, Ino: n.Rec.Ino} }
	switch {
	case old != nil && flags&RenameNoReplace != 0:
		return fail(lcfs.Exist)
	case old == nil && flags == RenameExchange:
		return fail(lcfs.NotFound)
	case old == n:
		return nil
	case flags != RenameExchange && old != nil && n.Rec.IsDir() && !old.Rec.IsDir():
		return fail(lcfs.NotDir)
	case flags != RenameExchange && old != nil && !n.Rec.IsDir() && old.Rec.IsDir():
		return fail(lcfs.IsDir)
	case flags != RenameExchange && old != nil && old.Rec.IsDir():
		if err := checkEmptyDir(old); err != nil {
			return err
		}
	}
	if src == dst {
		return nil
	}
	if err := refuseMoveIntoItself(tx, n, dst); err != nil {
		return err
	}
	if flags == RenameExchange {
		return refuseMoveIntoItself(tx, old, src)
	}
	return nil
}

const maxDepth = 1 << 16 // ancestors of a directory

// refuseMoveIntoItself checks that dir is not inside n, if n is a directory. The masters check this
// again.
func refuseMoveIntoItself(tx *metadata.Tx, n, dir *metadata.Node) error {
	if !n.Rec.IsDir() {
		return nil
	}
	ino := dir.Rec.Ino
	for range maxDepth {
		switch ino {
		case tx.RootIno():
			return nil
		case n.Rec.Ino:
			return &lcfs.Error{Op: "rename", Kind: lcfs.Invalid, Ino: ino}
		}
		up, err := tx.Dir(ino)
		if err != nil {
			return err
		}
		ino = up.Rec.Parent
	}
	return &lcfs.Error{Op: "rename", Kind: lcfs.Corrupt, Ino: ino, Err: errors.New("its parents have no end")}
}
