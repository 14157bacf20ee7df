// Package handover lets a mount outlive its process. The process keeps all that programs rely on in
// shared memory, and a Holder in another process keeps that memory and the kernel's connection. The
// next process goes on from there. docs/internals/adr/0012 has the design; this package has the
// parts that all layers of a mount share.
//
// # Records
//
// A Memory is a heap of records. Each has a Kind, and a number that says in which order the records
// were made. The process may die at any instruction, so one store of one word makes a record appear
// or vanish. The next process gets the records that were there (Memory.Inherited), and owns them.
//
// Nothing is atomic across records. Their owners follow two rules instead:
//
//   - Record a thing before another process can learn of it, and drop the record before you tell
//     another process that the thing is gone.
//   - Put the new record before you drop the one that it replaces. The next process may find both,
//     and takes the later one.
//
// Records have no checksums. They never reach a disk or a network, and they change in place, so a
// checksum would cost a second pass over all written data. Readers check every length.
//
// # Notes
//
// The next process runs the open requests again. A Note says that a request has made its change
// already, so that no change is made twice.
//
// # Versions
//
// The memory begins with the number of its layout, which covers the content of all records. Each
// release must read the layouts of all earlier ones, and refuses a later one without changing it.
//
// All methods are safe for concurrent use. The lock of a Memory is taken after all other locks. A
// nil Memory keeps nothing, for a volume that ends with its process.
package handover
