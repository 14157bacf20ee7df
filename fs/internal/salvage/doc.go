// Package salvage saves the changes that a mount has lost. Programs were told that these changes
// succeeded, but the masters refused them, or ended the mount's session before the changes arrived.
// The package writes them into the volume, below lost+found, for people to look through.
//
// # Saved content
//
// The directory HOST-TIME in lost+found holds, under the paths that programs saw:
//
//   - each file with bytes that exist nowhere else. The file is complete: the lost bytes lie over
//     its old content, and it has its mode, owner, times, extended attributes and all its names;
//   - every other inode that was created and does not exist now: directories, links, empty files
//     and devices.
//
// undone.txt in that directory lists the other changes: moved, removed and added names, and
// attributes. missing.txt says which parts of the saved files are missing. The package omits
// changes that are in the volume after all, because only the masters' answer was lost or a program
// has written the data again. If no change is left, it creates no directory.
//
// The package does not save files without a name, removed files, or bytes that found no space if a
// program was told so. If the process dies, everything not yet written is lost.
//
// A mount that has to end describes its pending changes in the same way (unsent_describe.go), and
// package unsent keeps them on the local disk. A later mount saves them (unsent_load.go).
//
// # Steps
//
// Package filedata copies bytes in memory just before it drops them. Package metadata describes
// names, records and extents just before it drops its cache (metadata.LostChanges). Both happen
// before the next session begins, and thus before any program sees the older state. This step never
// waits, and only memory limits it. The copies may take as much memory as dirty data may: half of
// the mount's limit. missing.txt reports bytes beyond that as lost. New writes use the other half,
// and wait when it is full.
//
// Run does the rest in the background, once the masters answer. It compares the changes with the
// volume (plan.go), creates the directories in HOST-TIME.unfinished (tree.go), makes the other
// inodes, and removes the suffix ".unfinished". Each of these inodes begins as a draft without a
// name (draft.go), is filled (fill.go), and only then gets its names. So no program sees an
// incomplete file, and the package never writes into a file that a program can reach.
//
// The package shares functions with package ops, but does not call the methods of ops.Volume. Its
// methods put changes into the journal, where the changes can be lost again. They also give a new
// inode the current time, and the group and access control list of its directory.
//
// # Failures
//
//   - The mount is cut off again: each step waits, or fails and is repeated, and recognises its
//     earlier work. Every change waits for the masters, so the saved copy cannot be lost itself.
//     The data stays in memory until it is durable.
//   - The process dies: HOST-TIME.unfinished remains, with the files written so far. If the
//     changes are on the local disk, the next mount goes on there, unless its plan differs.
//   - Neither the cache nor the volume has the record of a file, as after a takeover: its lost
//     bytes become a private file, without-a-known-name-INODE.
//   - A user moves or removes something in HOST-TIME.unfinished: the next try creates the
//     directories that the remaining files need. A file that had its name does not come again,
//     unless the changes are on the local disk, and the whole directory is gone or the mount has
//     ended. If a user's file has taken a name, the saved file gets a suffix such as ~2.
//   - Two mounts save at once: each has its own directory.
//   - lost+found exists and is no directory: the mount uses lost+found.2, and so on.
//   - Another mount has changed or removed a file: its version stays, and this mount's version is
//     saved. The saved file shares the old extents, so a large file with few new bytes takes space
//     only for the new bytes. If the old bytes are gone, the file has its current bytes or
//     zeros there, and missing.txt says where.
//   - A further volume is full: the package reserves no room, and the masters take such commits up
//     to a ceiling above the quota.
//   - The disks are full, or the volume is at a ceiling: the data stays in memory, and Run retries
//     until there is room. The log and Save name the remedy.
//   - Any other error: Run retries for some minutes, then leaves the changes to package unsent.
//
// # Access
//
// HOST-TIME belongs to the user who runs the mount, and who has the volume's keys anyway. It is
// closed to all other users, because it shows names from directories that they may not be allowed
// to read. lost+found is created in the same way, and gets search permission for everyone if
// another user's mount has something to save. The log names only files that are lost for good.
// It and undone.txt escape unusual names.
//
// # Goroutines and locks
//
// Run starts a few goroutines that fill files; they end with it. Salvager.mu is taken after all
// locks of packages metadata and filedata, and is held only briefly.
package salvage
