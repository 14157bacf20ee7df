package metadata

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
)

// Programs reach a DB through the deprecated fs.Snapshot.Rows. So DB, Tx and Node keep the members
// that test/api lists; members that were added later are promised to no program.

// Apply calls ChangeAndWait.
//
// Deprecated: use ChangeAndWait.
func (v *DB) Apply(ctx context.Context, fn func(*Tx) error) error { return v.ChangeAndWait(ctx, fn) }

// Start calls StartChange, and sends the change at once.
//
// Deprecated: use StartChange.
func (v *DB) Start(ctx context.Context, fn func(*Tx) error, done func(error)) {
	v.StartChange(ctx, fn, done)(false)
}

// Renew calls ResealInode.
//
// Deprecated: use ResealInode.
func (v *DB) Renew(ctx context.Context, ino lcfs.Ino, epoch uint32) error {
	return v.ResealInode(ctx, ino, epoch)
}

// Slept calls EndReadLeases.
//
// Deprecated: use EndReadLeases.
func (v *DB) Slept() { v.EndReadLeases() }

// Content calls ContentVersion.
//
// Deprecated: use ContentVersion.
func (tx *Tx) Content(n *Node) uint64 { return tx.ContentVersion(n) }

// Read calls ReadVersion.
//
// Deprecated: use ReadVersion.
func (tx *Tx) Read(n *Node) uint64 { return tx.ReadVersion(n) }

// VolumeTrust returns how long the kernel may cache any inode or name of the volume. It is 0
// without the lease on the whole volume. Only ops.Volume.AbsenceTrust needs it.
func (v *DB) VolumeTrust() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	tx := &Tx{v: v}
	tx.noteKernelTrust(&Node{gone: true}) // only the lease on the volume covers such a node
	return tx.KernelTrust()
}
