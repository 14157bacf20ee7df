package metadata

import (
	"context"
	"slices"

	"lcfs/pkg/lcfs"
)

// A mount drops the uncommitted bytes of a file that has neither a name nor a handle. Under a write
// lease, other mounts may still have such a file open, and must find the bytes that were closed.

// openElsewhere holds the inodes under a write lease that other mounts had open at its grant. They
// can open no further one before the return.
type openElsewhere struct {
	inodes    []lcfs.Ino // in order
	isUnknown bool       // the lease is inherited, and there were some
}

// isOpenElsewhere reports whether another mount may have n open, although this one holds its write
// lease or has yet to return that.
func (ls *leases) isOpenElsewhere(n *Node) bool {
	for _, dir := range [...]lcfs.Ino{lcfs.WholeVolume, n.Rec.Home()} {
		open := ls.elsewhere[dir]
		if _, isListed := slices.BinarySearch(open.inodes, n.Rec.Ino); isListed || open.isUnknown {
			return true
		}
	}
	return false
}

// MayCommitLater reports whether the bytes of a file may stay uncommitted after a program has
// closed it: another mount must recall the write lease before it reads them, and they are not
// dropped.
func (v *DB) MayCommitLater(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	if n == nil || n.gone || !v.leases.hasWriteLease(n) {
		return false
	}
	if v.leases.leaseCovering(n).isContested() && v.master.Trust() <= 0 {
		return false // the other mounts have probably ended the session, and close must report that
	}
	losesName := n.Rec.Nlink == 0 || v.losingName[ino] > 0
	return !losesName || !v.leases.isOpenElsewhere(n)
}

// IsOpenElsewhere reports whether another mount may have a file open, despite this mount's write
// lease.
func (v *DB) IsOpenElsewhere(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n != nil && v.leases.isOpenElsewhere(n)
}

// KeepBytesForOthers is called before the first write of a Tx that removes a name of n. If that is
// the last name, and another mount may have the file open, it first commits the pending bytes.
// Later bytes are committed when their file is closed. Bytes that wait for room hold no removal
// back.
func (tx *Tx) KeepBytesForOthers(n *Node) error {
	v, ino, files := tx.v, n.Rec.Ino, tx.v.journal.closed.files
	losesLastName := n.Rec.IsFile() && n.Rec.Nlink == 1
	if files == nil || !losesLastName || !v.leases.isOpenElsewhere(n) {
		return nil
	}
	if slices.Contains(tx.losingName, ino) || files.PendingBytes(ino) == 0 {
		return nil
	}
	return tx.requestFetch(func(ctx context.Context) error {
		v.mu.Lock()
		tx.losingName = append(tx.losingName, ino)
		v.losingName[ino]++
		v.mu.Unlock()
		return files.CommitClosed(ctx, []lcfs.Ino{ino})
	})
}

// endLosingNames ends the marks of KeepBytesForOthers.
func (tx *Tx) endLosingNames() {
	for _, ino := range tx.losingName {
		if tx.v.losingName[ino]--; tx.v.losingName[ino] == 0 {
			delete(tx.v.losingName, ino)
		}
	}
}
