// Package metadata is the mount's cache of the volume's metadata: inode records, names, extents and
// extended attributes, verified and decrypted. It runs operations as transactions, and keeps a
// journal of the changes that the masters have not applied yet.
//
// # Parts
//
// DB runs operations and joins three parts. The cache holds inodes, leases and open handles in
// memory. The journal holds pending changes, and keeps lost changes until the LossHandler has
// received them. The fetcher reads missing rows from the masters and verifies them. The cache
// depends on neither of the other parts, and the journal does not depend on the fetcher.
//
// # Transactions
//
// An operation is a function of a Tx. View runs a function that reads, and Change runs a function
// that also writes. ChangeAndWait also waits until the masters have applied the change; StartChange
// reports the outcome to a callback instead.
//
// The function runs under one lock, on cached rows, and never blocks. If a row is missing, the Tx
// notes the row and returns an error, which the function passes on. The DB then fetches the row
// without the lock and runs the function again. The function must therefore read all it needs
// before its first write, and must have no side effects until it is sure to succeed. A Tx panics if
// a read after a write would need a fetch.
//
// # With and without leases
//
// If the mount holds write leases on the directories of all inodes that an operation uses, the
// cache is authoritative. Changes collect in a batch, which the journal sends after 20 ms or a few
// thousand rows. The masters apply the changes in the order in which the operations returned. A
// mount that works alone holds one lease on all directories (lcfs.WholeVolume).
//
// Without write leases the mount works in through mode. A read fetches every inode record that no
// read lease covers. A change is built from the cached rows and sent at once, and the operation
// waits for the answer. Every change names the versions that it was built from. If they are old,
// the masters refuse the change, and the operation runs again on current rows. An operation
// that keeps losing, or whose fetches keep outdating one another, waits for its turn (tx_turn.go).
// The masters also refuse a change to inodes under another mount's lease; the operation then waits
// for that lease to end and runs again. If an operation fails or changes nothing on cached rows
// that may be old, the mount fetches the rows again and repeats the operation before it returns.
// A call that the kernel splits into several operations can hold a turn across them (TakeTurn).
//
// The mount trusts a record that it read after a certain moment: the grant of the lease, or in
// through mode the start of the operation. cache.clock counts moments. An answer also says which
// grants preceded it, so the mount trusts rows that come with their lease (lease.vouchesFor). A
// recalled lease ends after its hold (Recall): the journal sends the changes made under it, and
// operations that need these inodes wait. The mount returns the lease (Return) when the changes are
// applied, file data is flushed and the kernel's cache has expired.
//
// # Shared directories
//
// The write lease rotates among the mounts that make a series of changes in one directory (package
// sessions in the master). A mount in a series asks for it with its first request after the last
// hold, and after a refusal (leases_hold.go). After a rename, it asks for all its directories at
// once. It keeps recalled leases until the hold is over, no operation uses them, or programs have
// written 1 MiB, and then returns them with one flush. Operations in their directories wait for the
// next hold. A kept lease counts as returning in a hello.
//
// A far mount asks for a hold of eight round trips, up to 1 s. An operation's first turn may last
// 250 ms longer, and each further one twice as long as the one before. A second turn, or one on
// more than 16 files, covers whole directories.
//
// Other mounts may have files open under such a lease. Before one of these files loses its last
// name, the mount commits its bytes (leases_open.go).
//
// # Catching up
//
// Another mount's change in a directory ends the lease, and outdates the directory's record. The
// mount keeps the earlier names (cache_names.go) and the former lease (leases_former.go), and its
// next request there asks the leader what has changed since (fetch_since.go).
//
// The digest is a sum over the names. So the mount accepts the changed names if the earlier digest,
// plus the added rows, less the removed ones, is the digest in the new record. That also works for
// a part of a directory. Otherwise the mount drops the earlier names.
//
// The answer also lists the inodes that have changed since the former lease. The new lease then
// vouches for all other records that the former one vouched for. A leader that omits an inode gains
// nothing: it could as well send the old record. A record that was read before the new grant may be
// installed after that list, and is then not trusted.
//
// # Busy nodes and refused changes
//
// While a change that was sent alone is in flight, its nodes are busy. Operations that need a busy
// node wait without holding anything, so no operation builds on a change that may be refused. If
// the masters refuse the change, the cache drops its nodes and reads them again.
//
// If the masters refuse a batch of the journal, its operations have already returned. The journal
// records the loss for each inode in Config.Losses, and all later pending changes are lost, too
// (journal_order.go). docs/internals/adr/0002 says why a healthy mount's batches are not refused.
// While the masters are out of space, changes bypass the journal, so that callers get the error.
//
// The masters free an inode without a name unless a handle keeps it, so a Tx changes no other such
// inode. The kernel's use of a removed inode counts as a handle (open_kernelholds.go).
//
// link may return before the bytes of the file are durable: the mount promises the name, and
// creates it once the bytes are durable. Later changes that other programs can see wait until then
// (journal_promise.go).
//
// If a program looks up the names of a directory or reads the extents of its files one by one, each
// request prefetches more of them (fetch_ahead.go). Reads of small files choose further files,
// whose bytes package filedata prefetches (fetch_files.go). No operation waits for that prefetch.
//
// In a project, a Tx claims room and checks borders before its first write (tx_projects.go).
// Waiting for room is a fetch like any other. A rename across a border bypasses the journal
// (tx_crossing.go).
//
// # Closed files
//
// No change overtakes the bytes of a file that was closed before it (journal_closed.go). The next
// batch usually carries these files: it keeps room for their extents, and leaves with them in one
// command (journal_cargo.go). Its files are its cargo. A file that needs a request or many extents
// is not carried; the change then waits for the file's own commit.
//
// A batch with cargo collects changes for up to 400 ms. Once it is due, it takes no further file,
// so a change after a further close waits. Commits of bytes never overtake a batch. They become
// offers, and the batch leaves when the offers have all pending bytes of its cargo. The last offer
// brings its chunk along. Each earlier one commits its chunk alone, and so frees the chunk for the
// next bytes. The extents of other files follow the batch. All changes wait while it is in flight.
//
//	failure                                  result
//	the masters refuse the batch's chunk     the batch is unsent again; the chunk commits alone
//	they have erased an offered chunk        likewise; the bytes go into another chunk
//	they refuse the batch for anything else  the changes leave alone, and each commit follows
//	the cluster has no room for bytes        the changes leave alone, so that rm frees space
//	a carried file is removed                it holds nothing back, as the batch has the removal
//	the chunkservers take no bytes           changes wait; after 10 s, a recall sends them alone
//	a program writes to a carried file       the write waits for the batch, unless it fits
//	the session ends                         the changes and the bytes are lost together
//	the process ends                         the next one sends the changes, then the bytes
//
// A batch with cargo waits only for chunkservers and for commits of chunks alone, which no lease
// can block. No other commit may block a chunk meanwhile, so no cargo begins while a commit of
// bytes waits for rows (closedWork.blockers).
//
// # At a distance
//
// If the leader is far, the mount lists directories ahead of a program that walks a tree
// (fetch_tree.go), and takes write leases ahead of one that changes a tree (leases_ahead.go). These
// are only guesses. Their rows pass the same checks as all others, their errors are dropped, and
// the next process inherits none of them. Leases that no program uses go back after five seconds.
//
// # Verification
//
// The mount verifies every record by its authenticator and every name by its tag. It verifies
// complete listings, extents and extended attributes against the digests in the record. A row that
// fails gives an error of Kind Corrupt. If the cache holds all names of a directory, the mount
// rejects every answer that contradicts them. A lookup in a directory with up to 64 names reads the
// whole directory (fetch_smalldir.go). In a larger directory, the mount trusts the masters' answer
// that a name exists or does not exist until a program lists the directory.
//
// A snapshot may copy most names of a directory from the cache of another snapshot. It keeps them
// only if they match the digest in its own record (fetch_borrow.go).
//
// A record that contradicts an earlier answer in the same session is an error and ends the session
// (cache_contradict.go): the masters were restored from a backup, or they lie. The next session
// begins with an empty cache.
//
// The digest of a file covers the extents of window 0 and one record for each other window. A
// window's record holds the digest of the window's extents, and is new after each change. So the
// mount can verify a window only with the list of all windows. When other mounts write to the file,
// the mount does not read that list again (fetch_extents.go). It fetches the windows that changed
// after its cached version, substitutes them, and uses the result if that matches the digest in the
// new record. Only the rows that were really written match. It therefore does not matter when the
// rows were read, or whether the masters omitted some by mistake or on purpose. On a mismatch the
// mount fetches more, and finally everything. Each further request asks only for changes since the
// previous answer, so a reader finishes even while other mounts commit. If a file has millions of
// small extents, the cache evicts the extents that were read first, but keeps the list of windows.
//
// # Memory
//
// The cache bounds the number of its inodes (cache.evictIdleNodes), and the bytes of their rows
// (cache_memory.go). It evicts an inode with all its rows, and never one with a pending change.
//
// # Vast directories
//
// A directory is vast if it has more than half of Config.MaxNames names, 65,536 by default. The
// cache never holds a vast directory as a whole, and a listing reads it in pages (fetch_pages.go).
// A page begins after a position that is a prefix of a sealed name. Other listings, concurrent
// changes and repeated requests therefore do not disturb a listing. If a listing reaches the end
// and the directory has not changed meanwhile, the mount verifies the names against the digest.
//
// When more than MaxNames names of a directory are cached, the cache evicts them (cache_evict.go).
// It keeps the names of pending changes, because the masters would still report their old state. If
// the cache held the whole directory before, it keeps a Bloom filter, which recognises most free
// names.
//
// A program that has listed many names usually visits them in inode order. The mount prefetches the
// next inodes in that order (fetch_inodeorder.go) and no others, because only a few out of millions
// fit into memory.
//
// # Keys
//
// The volume's key may change at any moment, on all mounts (keys.Ring). The mount then seals all
// new rows with the new key, also in directories and files that began under an older key. A lookup
// therefore asks for the name under every key from the epoch of the directory's record on
// (keys.go). This requires that a mount has a key before it receives any row sealed with that key.
// ResealInode moves a whole inode to a newer key: first its names and other rows, step by step,
// then its record.
//
// # The next process
//
// With Config.Shared, leases, promises and pending changes have records (inherit_records.go). The
// next process sends the changes without caching them, and reads no row until the masters have
// answered them all (inherit.go). If they are lost, their own rows describe them to the LossHandler
// (inherit_describe.go). If the masters refuse a batch with cargo, its changes leave again without
// the cargo. An open inode has a record once it is written to or doubted.
//
// # Locks and goroutines
//
// All parts share one lock, cache.mu. DB embeds the cache, so the lock is also DB.mu. It guards
// everything, including Nodes, and is held for microseconds, never across a request. Unless their
// comments say otherwise, methods of the cache and the journal need the lock held, and methods of
// the fetcher need it released. The session's lock is taken after cache.mu.
//
// Run has a goroutine for each of these: sending batches that have waited long enough, rechecking
// open inodes after a session has ended, prefetching inodes, prefetching trees, and returning
// unused leases. Each request for a tree or for write leases has one, too.
package metadata
