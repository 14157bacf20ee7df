package meta

import "lcfs/pkg/lcfs"

// Table is a kind of rows, and the first byte of their keys. A key goes on with four zeros and an
// inode, whose number is unique among all volumes.
type Table byte

// The tables of this package's records. Their letters are on the masters' disks.
const (
	Inodes   Table = 'i' // inode
	Dentries Table = 'd' // parent, sealed name
	Extents  Table = 'e' // inode, offset
	Windows  Table = 'w' // inode, index
	Xattrs   Table = 'x' // inode, sealed name
)

const volume = 0

// All returns the prefix of all keys in the table.
func (t Table) All() []byte { return be.AppendUint32([]byte{byte(t)}, volume) }

// Key returns the key of an inode's row in the table, or the prefix of its rows there.
func (t Table) Key(ino lcfs.Ino) []byte {
	return be.AppendUint64(be.AppendUint32(append(make([]byte, 0, 64), byte(t)), volume), uint64(ino))
}

// DentryKey returns the key of a name in a directory.
func DentryKey(parent lcfs.Ino, name []byte) []byte { return append(Dentries.Key(parent), name...) }

// XattrKey returns the key of an extended attribute.
func XattrKey(ino lcfs.Ino, name []byte) []byte { return append(Xattrs.Key(ino), name...) }

// WindowKey returns the key of a file's window.
func WindowKey(ino lcfs.Ino, index uint32) []byte { return be.AppendUint32(Windows.Key(ino), index) }

// Key returns the key of the extent's row.
func (k ExtentKey) Key() []byte { return be.AppendUint64(Extents.Key(k.Ino), uint64(k.Off)) }
