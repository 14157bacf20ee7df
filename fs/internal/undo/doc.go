// Package undo plans how to undo the changes of one machine, the culprit, since a snapshot, the
// base. It reads the masters' edits (package edits), the snapshots and the present, and changes
// nothing.
//
// # Rules
//
// A name, a file's content and its permissions are judged separately. Each goes back only if the
// culprit has changed it last; a later change of another machine stays, and is listed.
//
//   - A name goes back to the inode that had it before the culprit's last run of edits (names.go).
//     If that inode lives and has good content, it moves back. Otherwise it is copied.
//   - A copy comes from the newest snapshot in which the culprit is not the last writer. If no
//     snapshot has the inode, the name's earlier inode takes its place: editors save by rename. All
//     versions of other machines that the copy lacks are listed as lost (files.go).
//   - The names of one file stay names of one file, or the file is listed (links.go).
//   - If another machine's change of permissions is lost, only the owner gets rights
//     (permissions.go).
//   - A deleted directory is made again. A new directory under its name stands in for it, and the
//     edits of both count as those of one directory (dirs.go).
//   - A name that the culprit gave is a stray. A stray that no old name has claimed is set aside if
//     it holds only the culprit's work. Otherwise it stays, even if it is in the way (strays.go).
//   - If another machine has moved damage away, and has put a new file or directory in its place,
//     that may be a copy, and is listed (moved.go).
//   - The culprit's last changes of a name do not hide its earlier ones (hidden.go).
//   - Edits say who has changed a file, not whether it has changed. Each changed inode is compared
//     with the first snapshot after its last edit, and a difference is listed (compare.go).
//
// The planner walks the tree as it will be, from the top down, and applies each move to its own
// picture of the tree (tree.go). A directory never moves once the walk has entered it. So moves in
// a circle, and directories that have changed places, need no special case.
//
// # Cost
//
// The plan for a whole volume reads all edits. The plan for a path reads only the edits that its
// walks ask for, and follows a move across the border of the path to its other end (load.go). It
// does not see the places in between, nor the end of a file that was moved out and then deleted;
// that file comes back. A snapshot after the base is read only where it has a source (moments.go).
//
// # Failures
//
//   - The command is killed: it keeps no state. Its changes are edits like all others, also if it
//     runs on the culprit's machine, and a name that has its target counts as done. A file gets its
//     name only when it is complete. A killed change of both owner and mode may be half done; on
//     another machine than the culprit's, the next run lists it as a conflict.
//   - Another machine changes a file during the planning: the planner reads each live inode once,
//     and then reads the edits again. A file with a new edit stays.
//   - It changes a file after that: each step names the version that it expects, and fails.
//   - A program still uses a file that is set aside: the next plan lists the file (aside.go).
//   - A snapshot expires: its steps fail, and the next plan uses another snapshot.
//   - A snapshot lacks a project, or a directory is damaged: the directory is listed as unknown.
//   - The masters forge edits: the plan is wrong, but uses only verified files, and deletes none.
//
// The package has no goroutines and no locks.
package undo
