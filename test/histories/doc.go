// Package histories tests that several mounts are linearizable: once a call has returned in one
// mount, every call that begins later in another mount sees its effect.
//
// Programs in several mounts of a real cluster make random system calls on a few names. The history
// records each call with its start, its end and its result, on one clock. A checker (porcupine)
// then searches for an order of all calls that is possible for a directory tree on one machine,
// with each call at one moment between its start and its end. If there is no such order, a program
// got an outdated or premature answer. The test also fails if the checker does not finish.
// LCFS_TEST_SEED chooses the calls, and LCFS_TEST_HISTORIES sets the number of histories.
// scripts/soak histories runs the test for longer.
//
// This package uses real mounts, and kills, stops and cuts off mounts and leaders (blow_test.go).
// Package sim runs the same programs much more often, in mounts without a kernel and in virtual
// time.
//
// # Required
//
// Look-up, create, O_EXCL, O_TRUNC, mkdir, rename, link, unlink, rmdir, link count, truncate and
// read must fit the order exactly. So must a listing as a whole, because it is short enough to show
// one moment.
//
// Written bytes must be visible once close or fsync has returned, as docs/reference/semantics.md
// says. So a write and the close or fsync after it count as one call, and the bytes may appear at
// any moment of that call. The writing mount sees the bytes earlier than other mounts. Therefore
// only one program of each mount works with content, and the other programs work with names.
//
// A mount that dies, or is cut off until its session ends, may lose its latest changes. It loses
// all changes from some moment on, but none from before an fsync that returned. So the checker
// tries the history with each possible moment (lost.go).
//
// A snapshot that is taken while programs work must show all names and files as of one moment of
// the same order, between the start and the end of taking it. Another mount must later see the same
// content in the snapshot (past.go). Only package sim takes snapshots.
//
// # Not required
//
// A system call on a path is not atomic: the kernel looks up one name after the other, and then
// calls the filesystem. On one machine, the kernel's locks hide these steps. Two machines do not
// share those locks, and the model allows for that:
//
//   - Programs look up names in directories that they hold open, so no path has more than one part.
//     A call that sees several things (two names, or a name and the file's size) may see each of
//     them at a different moment of the call.
//   - link gives the new name to an inode that was under the old name but may no longer be there.
//     It fails with ENOENT if that inode has lost its last name.
//   - rename does nothing if the kernel found the same inode under both names, at one moment or at
//     two.
//   - A directory that another mount has removed answers ENOENT or ESTALE to programs that are in
//     it. A directory that another mount has moved may do so when it is moved again.
//   - If a name disappears and reappears twice during an open, the kernel gives up with ESTALE.
//   - A call that ends with EINTR has changed nothing.
//   - After rmdir and rename, the kernel marks the directory that it last saw under the name as
//     removed, although the name may refer to another directory by then. So only one program
//     removes the names of the directories in which the other programs work.
//   - Programs continue while a snapshot is taken. The snapshot may lack a change that one mount
//     has in memory, yet include a later change of another mount. So the checker compares a
//     snapshot with the order only if every mount has flushed, and if no change during the taking
//     began after another change during the taking had returned.
package histories
