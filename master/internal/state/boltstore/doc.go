// Package boltstore keeps sorted rows in a bbolt file, with a checksum over all of them. It is the
// only package that imports bbolt, and it knows nothing of the rows' meaning.
//
// Reads and transactions go through bbolt (store.go). Each transaction reserves its disk space
// first (freespace.go) and updates the checksum. A Cursor that passes all rows verifies it.
//
// For three tasks, the package reads and writes bbolt's page format itself (page.go):
//
//   - Open checks a file before bbolt trusts it, and writes the free list (check.go). A caller that
//     lets Open skip the rows verifies them later with Store.Verify (verify.go).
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
// A Store is safe for concurrent use. Store.writing serializes Write with the second half of
// Verify; Write calls its argument with that lock held. Open and PrefetchPages start goroutines
// that end before they return. A Builder writes in one goroutine, which ends before Finish or
// Abandon returns.
package boltstore
