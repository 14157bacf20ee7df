package snapshotfs

import "lcfs/pkg/lcfs"

// What the upper bits of a node say: 0 is the present, the others up to slots a snapshot.
const (
	inoBits = 48
	// how many snapshots can be told apart; the masters see to it that no two that are there have
	// the same remainder
	slots      = 65533
	slotLatest = slots + 1 // the link to a snapshot, whose slot the lower bits are
	slotList   = slots + 2 // the directory that has a directory's snapshots
)

// Is reports whether a node is not one of the present.
func Is(node lcfs.Ino) bool { return node>>inoBits != 0 }

func nodeOf(slot uint64, ino lcfs.Ino) lcfs.Ino { return lcfs.Ino(slot)<<inoBits | ino }

func split(node lcfs.Ino) (slot uint64, ino lcfs.Ino) {
	return uint64(node >> inoBits), node & (1<<inoBits - 1)
}

// List is the node of the directory with the snapshots of a directory of the present.
func List(dir lcfs.Ino) lcfs.Ino { return nodeOf(slotList, dir) }

// IsList reports whether a node is one that List gives.
func IsList(node lcfs.Ino) bool { return node>>inoBits == slotList }

// slot is the upper bits of the nodes in a snapshot.
func (i *Info) slot() uint64 { return i.Number%slots + 1 }
