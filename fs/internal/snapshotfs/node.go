package snapshotfs

import "lcfs/pkg/lcfs"

// The upper bits of a node: 0 means the present, and 1 to slots mean a snapshot.
const (
	inoBits = 48
	// how many snapshots can be told apart; the masters make sure that the numbers of no two
	// existing snapshots have the same remainder
	slots    = 65533
	slotLink = slots + 1 // the links to snapshots; links.go has their lower bits
	slotList = slots + 2 // the directory that lists a directory's snapshots
	// Files in Backup show these bits to programs, in every snapshot. The kernel knows the files by
	// the nodes of a view, so it never takes one for a link.
	slotBackup = slotLink
)

// IsNode reports whether a node lies outside the present, and so belongs to this package.
func IsNode(node lcfs.Ino) bool { return node>>inoBits != 0 }

func nodeOf(slot uint64, ino lcfs.Ino) lcfs.Ino { return lcfs.Ino(slot)<<inoBits | ino }

func splitNode(node lcfs.Ino) (slot uint64, ino lcfs.Ino) {
	return uint64(node >> inoBits), node & (1<<inoBits - 1)
}

// ListNodeOf returns the node of the directory that lists the snapshots of dir, a directory of the
// present.
func ListNodeOf(dir lcfs.Ino) lcfs.Ino { return nodeOf(slotList, dir) }

// IsListNode reports whether a node is a result of ListNodeOf.
func IsListNode(node lcfs.Ino) bool { return node>>inoBits == slotList }

// isHiddenDir reports whether a node is the directory Backup or UTC: inode 0 of its view.
func isHiddenDir(node lcfs.Ino) bool {
	id, ino := splitNode(node)
	return id <= slots && ino == 0
}

// slot returns the upper bits of the inode numbers in a snapshot.
func (i *Info) slot() uint64 { return i.Number%slots + 1 }
