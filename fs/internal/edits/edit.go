package edits

import (
	"time"

	"lcfs/pkg/lcfs"
)

// MachineID identifies the certificate under which a mount commits. 0 means an unknown machine.
type MachineID uint64

// Kind says which part of a file an Edit has changed.
type Kind uint8

// The kinds. Within one commit, a name is removed before it is given.
const (
	Content     Kind = iota + 1 // bytes, size or mtime of anything but a directory
	Permissions                 // mode, owner or extended attributes
	Unlink                      // the inode has lost a name
	Link                        // the inode has got a name
)

// Edit is the masters' record of one machine's change.
type Edit struct {
	Kind     Kind
	Machine  MachineID
	Snapshot uint64 // number of the newest snapshot before the edit, which may be in no list
	Order    uint64 // rises with each commit
	Time     time.Time
	Ino      lcfs.Ino
	// OnlyTimes marks a touch: a Content edit that has changed nothing but the mtime.
	OnlyTimes bool

	// Only Unlink and Link have these fields.
	Dir   lcfs.Ino
	Name  string
	IsDir bool // of Ino
}

// Writer says when a machine has created or written files.
type Writer struct {
	// LastMinute is the beginning of the minute of the last write.
	LastMinute time.Time
}

// List holds the edits since a snapshot.
type List struct {
	Edits []Edit // sorted by Order, then by Kind
	// Forgotten counts, for each machine, the names that it has removed, that no snapshot has, and
	// for whose edits the masters had no room. Under machine 0, it counts all other dropped edits.
	Forgotten map[MachineID]int64
	// Writers has the machines that have created or written any file, also a private one. Machine 0
	// stands for all. Only a list for the whole volume has this.
	Writers map[MachineID]Writer
	// First is the number of the first snapshot since which the masters record edits.
	First uint64
}
