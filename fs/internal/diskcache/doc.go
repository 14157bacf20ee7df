// Package diskcache keeps sealed blocks on a local disk, so that a mount need not fetch them again.
// The cache outlives the mount. It holds no metadata, so it changes no rule of consistency.
//
// Each chunk has a sparse file, named after the hash of its header, with the blocks at their own
// offsets (store.go). So any read finds them, whatever request has brought them. Ciphertext has no
// long run of zeros, so the gaps need no index.
//
// # Invariants
//
//   - The disk is trusted as little as a server. A verified extent names each block, and the block
//     must open. Anything else is a miss, of which no server hears. So the cache needs no sync, and
//     a takeover needs no record.
//   - No entry becomes outdated, because no offset is sealed twice under one header. The writer
//     draws the header's salt, only appends, and takes a new chunk after a failure or a takeover. A
//     chunk id that came again after a restore would have another salt. The exception is a
//     running machine that is cloned: each clone goes on in the open chunk. The clone whose writes
//     fail drops the bytes without receipts (Truncate), unless it dies first.
//   - No plaintext reaches the disk. Readers open blocks in place, so Read copies them before.
//   - All processes that share a directory count its bytes in one file, under a lock, before they
//     write. A writer that would pass its limit first deletes the least recently used files.
//
// # A bad disk
//
//   - It hangs. A process cannot end while a thread sleeps in the kernel, and a takeover waits for
//     that end. So a helper process makes all system calls on the disk (helper.go), and the mount
//     never waits for the helper's end. A read waits for maxDelay at most, and later reads skip
//     the disk until it has answered.
//   - It is slower than the network. Stores wait in a queue, which drops them when it is full.
//     Reads keep an account of the time that the disk has saved, and skip the disk for a while when
//     the account is empty (pace.go). Most misses never reach the helper (pages.go).
//   - It is full, read-only or damaged, or the directory is gone. Each request opens the directory
//     anew, so the cache works again as soon as the disk does.
//   - The directory is a link, belongs to another user, or lies on FUSE or a network filesystem,
//     such as the mount itself. The store refuses it.
//
// # Goroutines and locks
//
// One goroutine writes the queue, and each other request to the disk has its own, maxRequests at
// most. Close ends them, but does not wait for one that hangs. No lock is held with another, or
// over a request.
package diskcache
