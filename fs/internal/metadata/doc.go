// Package names is what a mount knows of a volume's metadata, and how it changes it: inode
// records, names, extents and extended attributes, checked and opened; and the journal of changes
// that the masters do not have yet.
//
// # Parts
//
// Volume runs operations, and joins three parts. The cache is what is in memory: inodes, leases,
// and what is open. The journal has the changes that the masters do not have yet, and those that
// had to be undone until somebody has heard of them. The fetcher reads from the masters what is
// missing, and checks it. The cache knows neither of the others, and the journal not the fetcher.
//
// # Transactions
//
// An operation is a function of a Tx. View runs one that reads, Change one that also writes, Apply
// one that writes and waits until the masters have it; Start leaves the waiting to a callback. The
// function runs under one lock, on rows in memory, and never blocks. If it needs a row that is not
// there, the Tx remembers which, the function returns the error that it got, the row is fetched
// without the lock, and the function starts again. So it must read all it needs before its first
// write, and have no effect of its own before it is sure to succeed (a Tx panics if a read after a
// write would have to fetch).
//
// # Two ways to work
//
// Under leases to write on the directories of all inodes that an operation uses: what is in memory
// is the truth, and changes gather in a batch that leaves after 20 ms or some thousand rows. They
// are applied in the order in which they returned. A mount that works alone has one lease on all
// directories (lcfs.WholeVolume). Without leases (through mode): reads ask
// the master for every inode record they use that is not under a lease to read; a change is made
// from the rows at hand, sent at once and waited for. Every change names the versions that it was
// made from, so if they were old the master refuses it and it runs again on new ones; from the
// second time on when it is its turn, since of many who try at once only one gets through. It also
// refuses what others have leases on; then the operation waits for those and runs again. What only
// an old row could have denied, or made needless, is looked at again before the operation returns.
//
// A record is believed if it was read after a certain moment: the start of the operation in through
// mode, that of the lease with it. Moments are counted by cache.clock. A lease that is recalled
// ends at once (Recall): what was changed under it is sent, and operations that need it wait. It
// goes back (Return) when that is done, data is written and the kernel has forgotten.
//
// # Nodes that are waited for
//
// While a change that was sent alone is under way, its nodes are busy: operations that need them
// wait, holding nothing, so that nobody builds on what may be refused. If it is refused, its nodes
// are forgotten and read again.
//
// A batch of the journal that is refused cannot be reported to the operations that it came
// from. It is noted for each inode in Config.Losses, and changes on top of it that have not
// been sent are dropped with it. While the masters have no room, no change goes to the journal,
// so that callers hear of it.
//
// link gives a name to a file before its bytes are durable: it promises it, and the name is made
// when they are. What others can see changed later waits until then (promise.go).
//
// Whoever asks for the names of a directory or the extents of its files one by one gets others with
// them, more each time (ahead.go).
//
// # What is verified
//
// Every record by its authenticator, every name by its tag; listings, extents and extended
// attributes in full against the digest in the record. Rows that fail are Kind Corrupt. Of a
// directory that is known whole, no answer is believed that says otherwise. One with up to 64 names
// is read whole when a name in it is looked up (whole.go); what the master says of names in larger
// ones, or that they are not there, is believed until the directory is listed.
//
// A record that contradicts what the masters have said before in the same session is an error, and
// ends the session (contradict.go): they come from a backup, or lie, and the next session begins
// with an empty memory.
//
// The digest of a file covers its extents in window 0, and of each other window a record that is
// new with each change; that record has the digest of the extents there. So a window is believed
// only with the list of all others. When others write to the file, a mount does not read that list
// again (windows.go): it asks for the windows that were changed after the version that it knows,
// puts them in the place of the old ones, and uses the outcome if that makes the digest in the new
// record. Only the rows that were written do, and so it does not matter from which moments and
// answers they come, nor what the masters left out, whether they have forgotten or lie. If it does
// not fit, more is asked for, and at last everything. What was changed since the first answer is
// asked for next, so a reader comes to an end while others commit. Of a file with millions of small
// extents, those that were read first are forgotten; its list of windows is not.
//
// # Vast directories
//
// A directory with more than 65,536 names, half of Config.MaxNames, is vast: it is never in memory
// as a whole. Who lists it gets pages (walk.go). A page begins behind a position, which is part of
// a sealed name, so it does not matter who else lists, what comes and goes, or how often a page is
// asked for. Whoever reads to the end without a change in between has its names compared to the
// digest there.
//
// Of the names that were looked up, listed or changed here, all are forgotten when there are more
// than MaxNames (shed.go), but for those of changes that are pending: of them the masters would
// tell what was before. A directory that was in memory as a whole and has grown leaves a sieve
// behind, which knows most names that are free.
//
// Who has listed many names mostly goes through them in the order of their inodes. Of those the
// next ones come before they are wanted (inorder.go), and no others: of millions, few fit into
// memory.
//
// # Keys
//
// The volume's key may change at any moment, on all mounts (keys.Ring). What is written from then
// on is sealed with the new one, also in directories and files that began under an older key: a
// look-up there asks for the name under each key from that of the directory's record on (keys.go).
// For that a mount must have a key before it gets an answer with anything that is sealed with it.
// Renew brings an inode wholly to a newer key: names and what else is beside the record one after
// another, then the record.
//
// # Locks and goroutines
//
// There is one lock for all parts, cache.mu. Volume embeds the cache, so it is Volume.mu too. It
// guards everything, Nodes included, and is held for microseconds, never over a request. Methods of
// the cache and the journal are called with it, those of the fetcher without, if they do not say
// otherwise. The session's lock is taken below it.
//
// Run has three goroutines: one sends batches that have waited long enough, one looks after what is
// open when a session has ended, one asks for inodes that are about to be wanted.
package metadata
