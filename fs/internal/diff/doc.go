// Package diff finds the differences between two moments of a volume: the files that were added,
// removed, moved or changed.
//
// The masters list the inodes that have changed in between (see fs.Volume.Diff). Compare descends
// only into directories with such an inode below them. So its time grows with the number of
// changes, not with the size of the volume.
//
// A directory records its parent, and a file records the directory in which it was created. If a
// changed file has left that directory or has several names, no record says where its names are,
// and Compare searches all directories.
//
// A file with the same attributes at both moments may still have other bytes. Compare has them
// compared if the file's ctime differs.
//
// An inode that appears in another place was moved. Compare compares the content of a moved
// directory as if the directory had not moved. A directory that exists at only one moment is
// reported with all of its content.
//
// If a snapshot lacks a project, Compare reports the top directory as Unknown, and nothing below
// it. The masters list each such directory as changed.
package diff
