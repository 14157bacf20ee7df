// Package quota keeps a mount within the quotas of projects. It reserves room at the masters, and
// hands the room out to operations before they accept data or change anything. It also remembers
// which projects have no border between them (borders.go), and how many replicas they ask for
// (replicas.go).
//
// # Invariant
//
// In each project, the masters hold at least this much for the session: the spare room, the open
// claims, the uncommitted bytes of files that were written under a claim, and the growth in the
// journal. An operation takes a Claim out of the spare room, and ends the claim when its bytes are
// dirty or its change is in the journal. The room never comes back by itself, even if the write
// replaced stored bytes: only the answer to a request raises the spare room.
//
// A request states totals. It counts the claims first, then the uncommitted bytes, and then sends
// the journal ahead of itself. Growth moves in that same order, so a request may count some growth
// twice, but misses none. At the quota, the mount flushes the files first (growth.go).
//
// Pages of mappings may overdraw the quotas (Need). The masters hold that room like any other.
//
// The masters may take a reservation away 10 s after the last request, so the spare room expires
// after 8 s. A mount returns its room after 5 s without a claim, or when the leader recalls it.
// Far from the quota, it asks for more before the spare room runs out (topup.go).
//
// # Metadata
//
// Nothing is reserved for metadata, and the masters refuse no commit for it. Each answer to a
// request says how much of the allowance is left, and the mount spends a part of that before it
// asks again (allowance.go). Its estimates lead to a flush, but never to a refusal.
//
// # Goroutines and locks
//
// Run returns and tops up room, each with at most one goroutine for a project. Rooms.mu guards all
// fields, is taken after the lock of package metadata, and is never held over a call. room.turn
// admits one request at a time. Its holder waits only for servers, and no flush waits for room. So
// mounts cannot block one another for good.
package quota
