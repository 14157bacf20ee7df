package ops

import (
	"context"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
)

type kernelKey struct{}

// ForKernel returns the context for an operation of the kernel that may leave an inode without a
// name. The volume then keeps the inode until ReleaseForKernel, because programs may still use it.
func ForKernel(ctx context.Context) context.Context {
	return context.WithValue(ctx, kernelKey{}, true)
}

func isForKernel(ctx context.Context) bool { return ctx.Value(kernelKey{}) != nil }

// holdForKernel keeps n as ForKernel says.
func holdForKernel(ctx context.Context, tx *metadata.Tx, n *metadata.Node) {
	if isForKernel(ctx) {
		tx.HoldForKernel(n, shares.PartyOf(ctx).User)
	}
}

// ReleaseForKernel says that the kernel has forgotten an inode, or has given it a name. It does not
// wait, and does nothing for an inode that the volume does not keep for the kernel.
func (v *Volume) ReleaseForKernel(ino lcfs.Ino) {
	if v.db.ReleaseForKernel(ino) {
		v.data.Forget(ino)
	}
}

// ReviewKernelHolds releases the inodes that the kernel no longer uses. Call it every second. It
// asks only about inodes that have had no other handle since the previous call.
func (v *Volume) ReviewKernelHolds(uses func(ino lcfs.Ino, file bool) bool) {
	v.db.ReviewKernelHolds(false, func(ino lcfs.Ino, file bool) {
		if !uses(ino, file) {
			v.ReleaseForKernel(ino)
		}
	})
}

// EndKernelHolds releases all inodes that the volume keeps for a mount that has ended.
func (v *Volume) EndKernelHolds() {
	v.db.ReviewKernelHolds(true, func(ino lcfs.Ino, _ bool) { v.ReleaseForKernel(ino) })
}

// ChangeEvenIfReplaced runs a change of an inode that the kernel has looked up. Another mount may
// have replaced the inode since, and the kernel would repeat the call only once. That mount keeps
// the inode for a while (replacedFiles), but a change also needs a handle in this mount.
func (v *Volume) ChangeEvenIfReplaced(ctx context.Context, ino lcfs.Ino, change func() error) error {
	if err := change(); lcfs.KindOf(err) != lcfs.Stale {
		return err
	}
	if err := v.db.Open(ctx, ino); err != nil {
		return err
	}
	defer v.releaseHandle(ino)
	return change()
}
