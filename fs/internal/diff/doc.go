// Package diff finds the differences between two moments of a volume: the files that were added,
// removed, moved or changed.
//
// Span.PlanSearch finds the changed inodes below a directory, and the directories above them.
// Compare descends only into these, as do packages changelog and undo.
//
// # The search
//
// The masters know which inodes have changed, but no row leads from a file to its names. A
// directory records its parent, and a file only the directory in which it was created. So there are
// two ways, and PlanSearch takes the cheaper one:
//
//   - Down (planBelow): the masters search the tree, 32,768 names for a request, and send only the
//     names of changed inodes. The changes in the rest of the volume cost nothing.
//   - Up (planWide): the mount reads all changed inodes of the volume, and has the masters search
//     the directories that these name. The size of the tree costs nothing. This way fails if a
//     changed file was moved or linked into another directory before the span.
//
// PlanSearch begins with the way down, and tries the way up once it has spent as much as that will
// cost. No answer of a search is
// authenticated, so a hostile master can hide a change.
//
// # The comparison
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
