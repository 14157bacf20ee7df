// Package consensus keeps the masters' log of commands and applies it to a Machine, in the
// same order on each of them.
//
// It owns one directory (log, votes, snapshots; the bytes are described in frame.go,
// vote.go and docs/FORMATS.md) and is the only importer of hashicorp/raft. It knows
// nothing of what commands mean.
//
// The way of a command: Node.Propose → raft's main loop → logStore.StoreLogs (one
// write, one sync for all that wait) → a majority has it → applier → Machine.Apply →
// the answer goes back to Propose. While there is no other member, the goroutine that waits in
// Propose does all that itself (lone.go).
//
// Invariants:
//   - Propose answers only what a majority has synced and this node has applied. An error says
//     whether the command is certainly not taken (Unavailable, NoSpace, Limit) or may be (Unknown).
//   - Leader reports self only after a barrier of the node's own term: the state then has all that
//     earlier leaders answered.
//   - Each command reaches the Machine once and in order, also if the state was kept up to
//     another point than the log.
//   - No leader takes back what this node knows to be committed. A node whose state differs from
//     the others' leads for some seconds at most (parted.go).
//   - What was synced is there after a crash or the log refuses to open. The one exception is a
//     damaged last write, which looks like one that a crash has torn; it is refused as well if
//     the state had it already.
//   - A failed write or sync is never repeated: Config.Fatal is told and no command is taken any
//     more. A full disk is no such failure: the last quarter of the last segment is kept for
//     commands that free space. Where even that needs new blocks, room.go takes over.
//   - A leader whose log has not been written for 5 s lets another one lead (disk.go), and so does
//     one to which the others cannot connect (reach.go).
//   - A voter is a name and the nonce of its directory; an emptied directory is another voter
//     and has to be added again.
//
// Raft remembers what it has put into the log, and never looks again. Where the two may part:
//   - A snapshot from the leader replaces the log, and raft still believes in the tail that was
//     behind it. The log answers for that tail with entries that no leader has (logStore.missing),
//     until the leader's next one replaces it.
//   - There is no room for entries that replace others. The old ones stay, as raft believes, until
//     all new ones are on the disk.
//   - A follower takes as committed whatever it has up to where the leader has committed. So no
//     leader says more of that than the same message compares or brings (transport.AppendEntries).
//   - The power fails between the term of a vote and its candidate, which raft saves one after the
//     other. They are written together.
//
// A new process trusts nothing because it can read it: after a kill or a failed sync that may be in
// memory alone. It writes the votes and the last batch of the log anew, and syncs the directories,
// before anybody counts on them. All before that batch was synced before the batch was written.
//
// Nor does it trust that its directory is the newest one: before it takes part, it asks the other
// masters what it may have forgotten (arrival.go).
//
// Goroutines, all ended by Close: raft's own; arrival.run and transport.admit; watch (follows the
// leadership), watchDisk, watchReach, states.watch, compact (snapshots), lone.run, streams.run and
// one for each connection that greets; the making of a spare segment; verify while somebody waits
// in Verify.
//
// Locks: Node.changing, held until a majority has a change of the members, or the lead is lost.
// Then lone.switching → lone.way → lone.turn → lone.applying, or logStore.write → logStore.mu →
// spares.mu; those before logStore.mu are held over syncs.
//
// Sources: Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, section 7 for
// snapshots; docs/adr/0001 for the log store.
package consensus
