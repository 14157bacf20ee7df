// Package offsite writes, checks and reads offsite copies. A copy is the masters' state of one
// moment, and the bytes of each chunk that a file or a snapshot of this state uses. Only reading
// the state needs a key. docs/internals/FORMATS.md has the bytes.
//
// A Destination has these files:
//
//	lcfs-offsite                  the volume, the cluster that writes here, the rule for expiry
//	lcfs-ledger                   the copies that must exist, and their known damage
//	objects/ab/ROOT               a chunk, or a sealed segment of the state's rows
//	copies/NUMBER-TIME-CHECKSUM   the list of a copy's objects, and the keys of its segments
//	spare/NAME                    a second file for the ledger, each segment and each copy
//
// # Invariants
//
//   - A name gives the content: an object is named by its Merkle root, a copy by its checksum. So a
//     repeated Put is harmless, and a reader gets an error and never wrong bytes. If a file is
//     missing or wrong, the reader tries its spare, and then the bucket's earlier versions.
//   - The loss of one file costs at most the content of one chunk.
//   - A missing file is a loss only if the ledger lists its copy, and the rule keeps that copy. So
//     a killed run raises no alarm, nor does a run of 0.4, which knows neither ledger nor spares.
//   - A refusal of the destination is never damage. It ends a run or a check.
//   - Only copies in the masters' Memory expire.
//   - A run writes the copy's file last, after a listing has shown all its objects. It deletes an
//     expired copy before that copy's objects. So a run may die at any moment.
//   - No copy depends on another. Equal chunks and equal rows give equal objects, which copies
//     share.
//   - One run writes at a time. The masters lock out other runs of their cluster, and the file
//     lcfs-offsite locks out other clusters. A run confirms both before it writes the copy's file,
//     and before each batch of deletions.
//   - A run deletes no object unless it has read every remaining copy. An incomplete or damaged
//     copy lets no complete one expire. Numbers order the copies, because clocks jump.
//   - Lists of objects lie in temporary files (table.go), so the heap does not grow with the
//     volume.
//
// # A run
//
//  1. List the destination. Trust an object of the last copy if its size and time are as that copy
//     says; otherwise read it back. Read a sample and the next part for RunConfig.ReadBack, too,
//     and everything if these show damage.
//  2. Send the absent closed chunks, and skip those that vanish. Repeat that while it takes long,
//     so that a first copy of a week holds no garbage back.
//  3. Scan the state. From here on the masters hold all its chunks. New segments go into a
//     temporary file, because a slow reader would make the masters' state grow.
//  4. Send the remaining chunks, and these segments. If full disks have ended the hold and a chunk
//     is gone, go back to step 3. If a chunk stays unreadable, the copy is incomplete.
//  5. Extend the object locks, and list again. Have the masters remember the copy, and write its
//     two files.
//  6. Write each missing file with metadata of the remaining copies from its other file, count
//     their bad objects, and write the ledger.
//  7. Delete the expired copies, and then the objects that no copy names.
//
// If the destination is full, the run does step 7 first, and tries once more.
//
// Each function ends its goroutines before it returns, except for those that hang in a system call
// (watch.go). The package has no global state.
package offsite
