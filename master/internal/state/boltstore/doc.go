// Package boltstore keeps sorted rows in a bbolt file, and checks each page that it reads. It is
// the only package that imports bbolt, and it knows nothing of the rows' meaning.
//
// # Checksums
//
// The file has one sum over all rows, which each transaction updates. An open store also has a
// CRC-32C of each page in memory (sums.go). These come from one of four sources:
//
//   - Open computes them while it compares all rows with their sum (check.go).
//   - Open takes those that Store.SaveSums has saved for the same transaction (sums_saved.go).
//   - A Builder computes them before it writes the pages.
//   - Store.Write computes those of its new pages right after the commit.
//
// A view compares each page before it uses the page (view.go). A transaction does so before bbolt
// reads a page (batch.go, merges.go), and again for all replaced pages before any view sees the
// commit. After one wrong page, the store refuses new views and transactions. The next Open then
// has no saved sums, so its full check decides whether the damage has lasted.
//
// The sums of the pages miss a bit that flips in the heap, between a commit and its sums, or while
// a view uses a page that it has checked. If that bit is in a stored row, a full check or a scan of
// all rows still finds it.
//
// # bbolt's pages
//
// Transactions go through bbolt (store.go), and reserve their disk space first (freespace.go). For
// four tasks, the package reads and writes bbolt's page format itself (page.go):
//
//   - Open checks a file before bbolt trusts it, and writes the free list.
//   - A view walks the tree.
//   - Builder writes a new file from sorted rows (build.go). It gives each branch two children or
//     more, as bbolt demands.
//   - Store.PrefetchPages finds the leaves of many keys and reads them in parallel (prefetch.go).
//     Store.FindLeaves only finds them.
//
// The page format is internal to bbolt. docs/internals/adr/0010 gives the reasons, and lists the
// points to check before a change to another release of bbolt; TestBboltVersion fails until then.
//
// # Goroutines and locks
//
// A Store is safe for concurrent use. Store.writing serializes Write, SaveSums and Close; Write
// calls its argument with that lock held. Store.publishing comes next, and is held only to open a
// view or to publish a commit. Open and PrefetchPages start goroutines that end before they return.
// A Builder writes in one goroutine, which ends before Finish or Abandon returns.
package boltstore
