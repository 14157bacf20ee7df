// Package unsent keeps changes on the local disk that an ending mount could not send to its
// servers. Package salvage describes these changes, and a later mount saves them in lost+found.
// They are never replayed in place: the locks of their programs are gone, and another machine may
// have repaired or undone the files around them.
//
// # Files
//
// One file has all unsent changes of one mount, sealed with the volume's key. Only its size and its
// time are readable without the key. docs/internals/FORMATS.md has the format.
//
//	ID          a complete file
//	ID.tmp      a file that is being written, or whose writer has died
//	ID.problem  the reason why the last try has not saved ID, as text
//
// A mount writes its file early, because it may be killed, and again when it gives up. Each version
// has a new ID, and the Writer removes the previous version once the new one is durable. So a name
// never gets other content, and a reader cannot remove a version that it has not read.
//
// A process holds a flock on each file that it writes or saves. Other mounts skip such a file.
//
// # Failures
//
//   - The writer dies, or the power fails. The previous version stays. Claim treats a complete
//     ID.tmp like ID, and removes an incomplete one.
//   - The reader dies. It removes the file only after lost+found has all changes, so the next mount
//     goes on there, or makes a second copy. No step needs to happen exactly once.
//   - The disk is full. Write fails and removes its ID.tmp; the previous version stays.
//   - The disk hangs. The functions block, so a mount that must end calls them through AwaitDisk.
//   - A file is damaged, or has a later format, another volume or an unknown key. It stays, and
//     ID.problem says why. Each piece has its number and the file's ID under the seal, and the last
//     piece has a mark, so no piece can be dropped, moved or taken from another file.
package unsent
