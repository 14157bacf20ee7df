// Package transfer copies files and trees between a local disk and a volume, without a mount. One
// copier serves both directions; volume.go and local.go have the two sides. Move renames within
// a volume.
//
// # Drafts
//
// A file is written under a hidden name beside its place, as a draft, and renamed when it is
// complete. So an interruption leaves the old file or the new one. A put syncs its drafts in
// batches before it renames them, and syncs again at the end. A get syncs a draft that replaces a
// file, and only writes the others back, which is cheaper. Without that, a power cut could leave
// zeros with the right size and time, and the next get would skip them. A new file takes over the
// owner and the permissions of the one that it replaces.
//
// A later copy into the same directory removes the drafts of a killed process. It knows them by a
// lock that has ended. A get locks each draft. A put locks one byte of the volume's root directory,
// and the names of its drafts have that byte's number. So any machine can tell a dead put from a
// slow one. A put that has lost its lock releases it, so that it can remove its drafts.
//
// # Checkpoints
//
// The draft of a large file is synced in steps. After each sync, an empty file beside the draft
// gets a name with the user, the target's name, the synced size and two hashes (checkpoint.go).
// Such a draft outlives an interruption, and the same user's next copy to that name resumes it
// (resume.go).
//
// A resume trusts neither times nor the checkpoint. It reads the start of the local file, which is
// the source of a put and the draft of a get, and compares its hash. It compares the file in the
// volume by the hash of its extents, so no byte travels. The source of a get must also have its old
// times.
//
//	the source has other bytes, with any times    the copy begins anew
//	a program or a power cut has changed a draft  likewise
//	the draft has another owner or permissions    likewise
//	the volume has lost a chunk of the draft      likewise
//	a quota has no room for the bytes twice       likewise: a put clones them
//	compaction has moved the extents              a put reads the draft; a get begins anew
//	the run of the draft lives, or wakes up       a put has its own clone; a get begins anew
//	this run ends, or cannot read its source      the draft stays
//
// A draft with a checkpoint goes when its user's copy to that name ends, when that user copies a
// directory without the name, or with any copy into the directory after draftLife. It also goes if
// the target is full.
//
// # Names
//
// A member of the volume may have chosen any name and any link. A get therefore writes through an
// os.Root, and enters no link below the target that the user has typed. It refuses the names that
// Windows would read in another way. It does not guess which names a disk takes for equal: if a
// name leads to a file, but the directory lists no such name, the file belongs to another name.
// That check and the rename happen under one lock. Two Unicode forms of a name count as one name if
// the source has only one of them, because a put from a Mac composes names.
//
// # Newer files
//
// The caller decides about a target with a later time than its source. The copy asks before it
// writes the draft. It asks again before the rename if the target has changed meanwhile, as an
// upload can take hours. No lock covers the moment between that check and the rename.
//
// # Failures
//
//	a file cannot be read, named or written   it is left out, and the copy goes on
//	a file changes while it is read           likewise: its copy might mix two versions
//	a file meets a directory or a device      likewise: a copy deletes nothing
//	the disk refuses a time or permissions    the copy counts, and Counts.Undated rises
//	the target is full or read-only           the copy ends; complete drafts get their names
//	the context ends                          likewise
//	a sync fails                              the copy ends, and gives up the drafts of that batch
//	the session of a put ends                 its next sync fails
//	two copies write one name                 the later rename wins, with a whole file
//
// # Goroutines
//
// The caller's goroutine walks the source and creates directories. Workers write drafts, and for a
// put one more goroutine syncs and renames them. Each sync of a checkpoint has a goroutine.
// All have ended when Get or Put returns.
package transfer
