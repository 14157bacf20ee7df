package filecmp

// Regular files of a mount and of its snapshots have these extended attributes, which are never
// listed and cannot be set. Two files of one size with the same value have the same bytes; other
// values prove nothing. A file has neither while the mount has not committed its bytes.
const (
	// RowsDigest only fits one inode at two moments. The mount needs no request for it.
	RowsDigest = "system.lcfs.rows"
	// ExtentsDigest also fits a copy that shares its bytes.
	ExtentsDigest = "system.lcfs.extents"
)
