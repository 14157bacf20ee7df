// Package losses records the files and directories that have lost changes which programs believe to
// be done: bytes that could not be written, and changes that the masters refused. Every affected
// program gets an error, as with Linux's local filesystems (errseq_t).
//
// Losses are numbered. A Log keeps the latest loss of each inode, and each Handle stores the number
// up to which it has reported. So a report to one program hides the loss from no other program:
//
//   - fsync reports a loss once to each handle. A handle is one open(2): descriptors from dup(2)
//     and fork(2) share it.
//   - close reports the loss to each descriptor that can write, until an fsync on the handle has
//     reported it. fsync still reports it after close, because many programs ignore the result of
//     close, and the kernel closes the files of killed programs.
//   - write reports the loss once to a handle that has written before, so that no program goes on
//     writing to a full disk.
//   - A handle that is opened after the loss gets it from fsync, unless an earlier fsync has
//     reported it. It gets the loss from close, unless an earlier fsync, close, rename or link has
//     reported it.
//   - Sync (`lcfs sync`) reports every loss once, and does not affect the reports above.
//   - The end of the mount reports the losses that were reported in none of these ways.
//
// Masters that go back forget changes which they had confirmed, and the mount cannot tell which. So
// each file that is open for writing then has a loss, and so has each file that has been open since
// a change of its content. Even the first write of an older handle reports this loss. Otherwise its
// program would write behind a gap.
//
// The Log keeps an inode's latest loss while the inode is open, and until an fsync has reported the
// loss. If more than 65,536 closed inodes have such a loss, the Log forgets arbitrary ones; Sync
// still counts them.
//
// A Fence keeps a call from making a change after its program has lost a lock; see package ops.
//
// The lock of a Log is taken after all other locks.
package losses
