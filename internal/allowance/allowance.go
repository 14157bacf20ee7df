package allowance

import "lcfs/pkg/lcfs"

// The costs of rows, in bytes. They are near the size of a row with its key and its indexes.
const (
	Inode  = 256
	Extent = 128
	Window = 128
)

// Name returns the cost of a name in a directory, given its sealed length. Key and value both hold
// the name.
func Name(sealed int) int64 { return 96 + 2*int64(sealed) }

// Xattr returns the cost of an extended attribute or of the target of a symbolic link, given the
// sealed lengths.
func Xattr(name, value int) int64 { return 32 + 2*int64(name) + int64(value) }

// The parts of an allowance. A small file costs 576 bytes, so the share is enough for files of
// 5 KiB each.
const (
	least   = 4 << 20
	inFull  = 1 << 30 // so many bytes of the quota count in full
	share   = 8       // of the further bytes, one in so many counts
	perFile = 1 << 10 // for each file of the quota
)

// Of returns the bytes of metadata that a project may have, or 0 if it has no quota. Without a
// quota of bytes, the allowance grows with the bytes that the project uses.
func Of(quota, used lcfs.Amount) int64 {
	if quota == (lcfs.Amount{}) {
		return 0
	}
	bytes := quota.Bytes
	if bytes == 0 {
		bytes = used.Bytes
	}
	return least + min(bytes, inFull) + max(0, bytes-inFull)/share + min(quota.Files, lcfs.MaxQuota/perFile)*perFile
}
