package fs

import (
	"context"
	"sync/atomic"

	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// Lock acquires an fcntl(2) or flock(2) lock, which holds across all mounts. When Lock returns, the
// writes of earlier holders are visible. Kinds Locked, Deadlock, NoLocks, Interrupted.
//
// A lock is lost if the volume's session ends, and another owner wants the lock before the volume
// is back. Until the program unlocks it, each lock and each change through Files and Root then
// fails with Kind IO, in all files. So does each open through Root.
func (f Files) Lock(ctx context.Context, l locks.Lock, wait bool) error {
	if err := checkLock(l); err != nil {
		return err
	}
	f.gate.hasLocked.Store(true)
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Lock(ctx, l, wait)
}

// Unlock releases locks. The next holder sees the data that was written under them.
func (f Files) Unlock(ctx context.Context, l locks.Lock) error {
	if err := checkLock(l); err != nil {
		return err
	}
	return f.operations.Unlock(ctx, l)
}

// DropLocks releases all locks that an owner has on a file.
func (f Files) DropLocks(ctx context.Context, ino lcfs.Ino, owner uint64) error {
	return f.operations.DropLocks(ctx, ino, owner)
}

// TestLock returns a lock that conflicts with l, or nil.
func (f Files) TestLock(ctx context.Context, l locks.Lock) (*locks.Lock, error) {
	if err := checkLock(l); err != nil {
		return nil, err
	}
	return f.operations.TestLock(ctx, l)
}

// checkLock refuses a lock that the masters would not read.
func checkLock(l locks.Lock) error {
	_, err := wire.NewLock(l).Of(lcfs.SessionID{})
	return err
}

var errLockLost = lcfs.Errorf("change", lcfs.IO, "this program's lock has ended while the masters did not hear from it").
	WithRemedy("run the program again")

// changeGate stops the changes that this program makes through Files and Root while it has lost a
// lock.
type changeGate struct {
	ops *ops.Volume
	// The program has called Files.Lock. Otherwise a lost lock is that of another program.
	hasLocked atomic.Bool
}

// fencedCall is the context of one change.
type fencedCall struct {
	context.Context
	ops   *ops.Volume
	fence losses.Fence
}

// admitChange returns the context for a change, or why the program must make none.
func (g *changeGate) admitChange(ctx context.Context) (context.Context, error) {
	if !g.hasLocked.Load() {
		return ctx, nil
	}
	c := &fencedCall{Context: ctx, ops: g.ops}
	g.ops.InitFence(&c.fence, c)
	return c, c.Admit()
}

// Value adds the fence to the values of the caller's context.
func (c *fencedCall) Value(key any) any {
	if key == (losses.FenceKey{}) {
		return &c.fence
	}
	return c.Context.Value(key)
}

// Admit implements losses.Gate.
func (c *fencedCall) Admit() error {
	for {
		ends, err := c.ops.AwaitLockVerdict(c.Context)
		switch {
		case err != nil:
			return err
		case !c.ops.HasLostLocks():
			c.fence.Arm(ends)
			return nil
		case !c.ops.HasEndedSince(ends):
			return errLockLost
		}
	}
}

// Link gives an inode another name. After a crash, the name either does not exist or has at least
// the data written before Link. Kinds Exist, NotPermitted (directories), CrossDomain.
func (f Files) Link(ctx context.Context, ino, parent lcfs.Ino, name string) (Attr, error) {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return Attr{}, err
	}
	return f.operations.Link(ctx, ino, parent, name)
}

// Unlink removes the name of any inode except a directory. Kinds NotFound, IsDir.
func (f Files) Unlink(ctx context.Context, parent lcfs.Ino, name string) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Unlink(ctx, parent, name)
}

// Rmdir removes an empty directory. Kinds NotFound, NotDir, NotEmpty.
func (f Files) Rmdir(ctx context.Context, parent lcfs.Ino, name string) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Rmdir(ctx, parent, name)
}

// Rename moves a name. flags are those of renameat2(2). Kinds NotFound, Exist, NotDir, IsDir,
// NotEmpty, Invalid, and at the border of a project CrossDomain, Quota, NotPermitted and
// TooManyLinks.
func (f Files) Rename(ctx context.Context, from lcfs.Ino, name string, to lcfs.Ino, newName string,
	flags uint32) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.Rename(ctx, from, name, to, newName, flags)
}

// SetACL sets an access control list, or removes it if value is nil. With dropGroup, an access
// list clears the set-group-ID bit. Kinds Invalid, TooLarge.
func (f Files) SetACL(ctx context.Context, ino lcfs.Ino, name string, value []byte, dropGroup bool) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.SetACL(ctx, ino, name, value, dropGroup)
}

// DropPrivileges removes a file's set-ID bits and capabilities, as the kernel does before a write.
func (f Files) DropPrivileges(ctx context.Context, ino lcfs.Ino) (dropped bool, err error) {
	ctx, err = f.gate.admitChange(ctx)
	if err != nil {
		return false, err
	}
	return f.operations.DropPrivileges(ctx, ino)
}

// DropCapability is like DropPrivileges, but leaves the set-ID bits.
func (f Files) DropCapability(ctx context.Context, ino lcfs.Ino) error {
	ctx, err := f.gate.admitChange(ctx)
	if err != nil {
		return err
	}
	return f.operations.DropCapability(ctx, ino)
}
