// Package consensus keeps the masters' log of commands and applies it to a Machine, in the same
// order on each master.
//
// The package owns one directory with the log, the votes and the snapshots; vote.go and
// docs/internals/FORMATS.md describe the bytes. Package logstore keeps the log's files. These two
// packages are the only importers of hashicorp/raft, and they do not know the meaning of commands.
//
// The path of a command: Node.Propose → raft's main loop → logstore.Store.StoreLogs (one write and
// one sync for all waiting commands) → a majority has it → applier → Machine.Apply → the answer
// goes back to Propose. While the node is the only member, the goroutine that waits in Propose does
// all that itself (singlevoter.go).
//
// # Invariants
//
//   - Propose returns an answer only after a majority has synced the command and this node has
//     applied it. An error says whether the command was certainly not taken (Unavailable, NoSpace,
//     Limit) or may have been (Unknown).
//   - Leader reports self only after a barrier in the node's own term. The state then has every
//     command that earlier leaders answered.
//   - Each command reaches the Machine once and in order, even if the state was saved up to a
//     different entry than the log.
//   - No leader can take back an entry that this node knows to be committed. A node whose state
//     differs from the other masters' leads for a few seconds at most (diverged.go).
//   - After a crash, every synced entry is there or the node refuses to open. The one exception is
//     a damaged last write, which looks like a write that the crash has torn. The node refuses
//     that, too, if the state has already applied it.
//   - A failed write or sync is never repeated: the node calls Config.Fatal and takes no more
//     commands. A full disk is no such failure: the log has a reserve for commands that free space.
//   - A leader gives up the lead if a write to its log hangs for 5 s (disk.go), or if the other
//     masters cannot connect to it (reach.go).
//   - A leader knows which peers fail to store its entries (stall.go). It learns that only from
//     commands, of which an idle cluster has one every five minutes.
//   - A candidate asks for each vote on a new connection (transport.votes).
//   - A voter is identified by its name and the nonce of its directory. A master with an emptied
//     directory is a different voter and must be added again.
//
// # Where raft's memory and the log may differ
//
// Raft remembers which entries it has put into the log, and never checks. These cases need care:
//
//   - A snapshot from the leader replaces the log, or the disk has no room for entries that replace
//     older ones. Package logstore handles both.
//   - A follower takes all its entries up to the leader's commit index as committed. So a leader
//     never sends a commit index beyond the entries that the same message compares or carries
//     (transport.AppendEntries).
//   - Raft saves the term of a vote and its candidate one after the other, and the power may fail
//     in between. The vote file writes them together.
//
// # A disk that is short of room
//
// The log and the two snapshots can be several times as large as the state. While the disk is
// short, each master gives that room back by itself (trim.go): it keeps only the newest snapshot,
// and takes one whenever that frees a segment. A rehearsal shows first whether the snapshot fits,
// so that no attempt fills the disk. The snapshot may take the room of the spare, and of the
// ballast, a file that exists only for this. A full state gets the spare's room, too, if an old
// segment can later take the spare's place. The log keeps the entries after the newest snapshot and
// after the saved state, so a restart after a crash needs no room. The price is that a damaged
// snapshot has no older one behind it, and that a lagging follower needs a snapshot sooner.
//
// # Starting
//
// A new process does not trust data just because it can read it: after a kill or a failed sync, the
// data may be only in the page cache. So the node rewrites the votes and the last batch of the log,
// and syncs the directories, before any master counts on them. All earlier batches were synced
// before the last one was written.
//
// Nor does the node trust that its directory is current. Before it takes part, it asks the other
// masters for anything that it may have forgotten (rejoin.go).
//
// # Goroutines and locks
//
// Close ends all goroutines: raft's own; rejoin.run and transport.forwardMessages; watchLeadership,
// watchDisk, watchReach, stateComparer.compareRegularly, compactLog, singleVoter.run;
// streamLayer.acceptConns and one for each connection that greets; that of the log; and
// runLeaderChecks while a caller waits in Verify.
//
// Node.changing comes first in the lock order. It is held until a majority has a membership change,
// or the lead is lost. Then come singleVoter.switching → singleVoter.way → singleVoter.turn →
// singleVoter.applying, and last the locks of the log. The node's locks are held over syncs.
//
// Sources: Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, section 7 for
// snapshots; docs/internals/adr/0001 for the log store.
package consensus
