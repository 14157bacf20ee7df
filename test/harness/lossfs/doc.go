// Package lossfs is a filesystem that simulates power cuts for unmodified programs. It shows a
// directory at a mount point and tracks the changes that are not synced yet. When the power fails,
// it undoes all of these changes, or a part that a seed chooses.
//
//	disk := lossfs.Mount(t)          // in its own process: TestMain calls lossfs.Main first
//	… start programs that keep their files in disk.Dir …
//	failed := disk.FailAfter(1234)   // this change and all later ones block
//	<-failed
//	… kill -9 all of them …
//	disk.Lose(seed)                  // and start them again
//
// A program may rely only on the guarantees of POSIX. A file's bytes and size are durable once
// fsync or fdatasync of the file has returned. A name is durable once fsync of its directory has
// returned; syncing the file or another directory does not keep the name.
//
// After a power cut, each unsynced sector of 512 bytes may have its old content, its new content or
// any content in between, and so may the size. The first few unsynced changes of names may survive.
// A rename is atomic. lossfs does not undo extended attributes, or attributes other than the size.
//
// lossfs keeps undo records with the earlier state of each sector, size and name. A sync drops
// them.
package lossfs
