// Package meta encodes the metadata of a volume: the rows that masters store and mounts
// authenticate, and the Commit with which a mount changes them. Layouts are fixed and big-endian,
// and each record begins with a version byte; docs/internals/FORMATS.md has them byte by byte. The
// package does no I/O, has no keys, and imports only the standard library, lcfs and fields.
//
// Masters can read an inode's record. Store any further data about a file in an extended attribute:
// its name and value are sealed, and it needs no new format.
//
// # How a volume changes
//
// Only a mount can read names, so the mount runs each operation. It describes the result as a
// Commit: whole new inode records, and names and extents to add or remove. The masters apply a
// Commit whole or not at all, and only if each inode record replaces the version that it was made
// from. An inode's V rises by one with each Commit that changes the inode or one of its rows. So a
// mount may work from cached rows: if the versions are current, the rows are, too. Otherwise the
// answer has the current records, and the mount repeats the operation. The one exception is a
// change of an inode that the masters have freed: they leave it out (Commit.WithoutFreed).
//
// For this to hold, a Commit must include:
//
//   - for each name added or removed: the records of the parent directory and of the named inode;
//   - for each extent, window or extended attribute added or removed: the inode's record.
//
// The masters do the work that needs no key. They keep link counts, the live bytes of chunks and
// the orphans, and check that removed directories are empty and that directories form no cycle.
// Commit.Apply has the rules for rows, and Bytes.Grow has the rules for chunks. The masters and
// their fakes in tests use both.
//
// Decoders validate every length before they allocate, never panic, and refuse trailing bytes.
package meta
