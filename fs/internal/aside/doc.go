// Package aside judges the files that 'lcfs undo' and 'lcfs restore-files' have set aside, for
// 'lcfs clean-up'. It reads the present, the snapshots and the edits, and changes nothing.
//
// A verdict only sorts the files for the user. The command keeps them safe: it takes a snapshot,
// and removes only the versions that this snapshot has. So no rule here guesses at lost work.
//
// # Rules
//
// Each file has its own verdict, also inside a directory that was set aside. The first rule that
// fits decides (judge.go).
//
//  1. A file stays if a mount has it open.
//  2. It stays if it has arrived, alone or with a directory, or was written or touched since it was
//     set aside.
//  3. It may go if it is declared damage: the culprit has created or written it last, from Begin
//     on, and a snapshot has the version of another machine that lies below. A file that the
//     culprit has created between the base and Begin also needs a restored version beside it.
//  4. It may go if the last snapshot from before the setting aside has the same bytes. Later
//     snapshots do not count, or each verdict would change at the next full hour.
//  5. Otherwise it is the only copy. The command sees all pages, so it decides whether the inode
//     keeps another name.
//
// The package never sees the recent snapshots or those of clean-ups. They are too brief to count as
// a copy, and the verdicts must be the same on the next day. So the base may be older than the
// snapshot at which the run began; Begin, and not the base, separates work from damage.
//
// The Link of a name says when it was set aside. A private inode gets no edits (package edits), so
// its times must tell: the rename leaves its moment in the atime (ops.markAside). Only the creator
// has touched such an inode, so wrong times cannot cost the work of another machine.
//
// # Failures
//
//   - A mount has opened a file under a lease: Config.FindOpen recalls the lease, and the mount
//     then reports the file. The attributes and the edits are read after that.
//   - A mount is silent: FindOpen fails, and nothing is judged.
//   - The masters have ended a mount's session: they forget its open files. Its programs get an
//     error for a file that is gone.
//   - A file is opened or changed after its verdict: the command asks for the open files again
//     before each batch, and checks each file's version before it removes the name.
//   - The command is killed: it keeps no state.
//   - A directory or a snapshot cannot be read: the files stay.
//   - The masters forge edits: a file that is set aside may be removed wrongly, but no other one.
//
// One call judges whole directories until it has pageSize names (walk.go), with a few requests for
// all of them. The package has no goroutines and no locks.
package aside
