// Package sessions decides which mount has which lease, which requests wait, and which sessions
// end. The package is pure: time is an argument, events go in, actions come out. It starts no
// goroutine and knows no stream and no log. Table and Opens are not safe for concurrent use; the
// leader guards both with one lock.
//
// # Leases
//
// A lease is on a directory and covers the inodes whose Home it is (package meta): the directory
// itself, and everything created in it except subdirectories. Any number of sessions may hold a
// read lease, which lets a mount trust the rows that it has read since the grant. Or one session
// holds a write lease, which also lets the mount change the covered inodes, answer programs at
// once, and flush the changes later.
//
// A mount never needs a lease. The leader serves requests without one (BeginAccess). If the mount
// is the only user of a directory, it gets the lease as a gift: before the leader reads rows
// (GiveLeases), or after a commit (EndAccess). A mount holds the lease on each directory that it
// creates under a write lease from the start (GrantNewDirs). A far mount also asks for the leases
// that it will probably use (prefetch.go).
//
// A lease that conflicts with another session's request is recalled first. The directory is then in
// dispute for two seconds (disputes.go). After a further recall in that time, only a mount that
// makes a series of changes gets the write lease; any other change is committed before its call
// returns. Read leases come back once the last change is twice as old as their last recall took.
//
// A mount that is the only one awake for a second gets a write lease on lcfs.WholeVolume in place
// of all its leases. This volume lease follows the same rules, but covers everything. A mount that
// works alone, as most do, then need not access each directory before it can answer from its cache,
// and the masters keep one row instead of one per directory. Untarring a source tree takes half as
// long again without the volume lease.
//
// # Turns
//
// A request that meets a conflicting lease waits for its turn, and so does a mount whose commit was
// refused (turns.go). A turn enters the queues of all its directories at once, and all queues have
// the same order. While a lease is in its way, a turn delays no request and refuses no commit. It
// only keeps conflicting leases from the sessions after it.
//
// A turn begins with its gifts (gifts.go): write leases for a series, and otherwise read leases.
// The next turn recalls them at once. So the lease rotates among the mounts that want it.
//
// The turn of a plain read ends with its answer. A firm turn prepares a commit, and works where the
// session gets no write lease. It lets a mount trust nothing, so neither the log nor a hello lists
// it. Once no lease is in its way, it refuses the commits of other sessions on its inodes, unless
// their own turn is running (commits.go). It begins when the overlapping turns ahead and the
// commits under way have ended. It ends with its session's commit, release or stream, or after the
// time that the mount has asked for.
//
//   - A running turn is an access that stays open, so invariant 2 keeps conflicting leases away.
//   - No turn refuses a batch made under a write lease, or the repetition of a commit under way.
//   - A mount that dies or lies holds inodes by a turn for maxHold at most.
//
// # The hold
//
// One clock measures how long a session keeps others waiting, by leases or by turns (hold.go). It
// starts with a turn, and stops when the session has returned its recalled leases and ended its
// turns. A hold is 20 ms on that clock, or what a far mount asks for. A recall says how much of it
// is left. The mount may keep the lease for that time, as long as its programs use it. A reader
// that has waited only briefly gets less.
//
// A session keeps its place in the queues until it has used up its hold, or has rested for as long.
// Its new place is the time at which it last held. So a mount that makes one change goes first,
// and no turn waits for more than one hold of each other session.
//
// # Invariants
//
//  1. While a session has a write lease, the leader handles no request of another session that
//     touches the covered inodes. While a session has a read lease, the leader handles none that
//     changes them. A Get with no_lease stands outside: its sender accepts outdated rows.
//  2. No session gets a lease while a conflicting request of another session is under way.
//  3. Another session's open file keeps a write lease from a session, unless that one makes a
//     series of changes and has itself no file open under another session's write lease. The grant
//     lists such files, so that the holder keeps their bytes. (The volume lease is given despite
//     open files: the other sessions are silent then, and their commits recall it when they come
//     back.)
//  4. The leader ends a session only if it has been silent for SilentLimit and blocks another
//     session, or has been silent for an hour. A session that does not return a lease in time gets
//     no more answers and counts as silent from then on, so its mount has stopped trusting its
//     leases by the time it ends.
//  5. A session has ended in the log before another session gets anything that it held. The state
//     machine refuses its later commands, and no commit names the bytes that it still appends to
//     its chunks. So ending a session needs no word from the mount.
//  6. A new leader does not know the leases. Until each session in the log has reported its leases
//     in a hello or has ended, the leader handles a request only if the request's own session has
//     leases on everything that it touches: then no conflicting lease can exist. Other requests
//     wait, at most for SilentLimit after the last hello. The leader does not wait for sessions
//     with a sleep note (below). This is also why stale answers of a deposed leader do no harm. A
//     mount that can get one has not said hello to the new leader yet, and until it does, the new
//     leader allows changes only under leases that the old leader knows too.
//
// For programs this means: an answer from the cache reflects the last change that has returned, and
// a session that ends loses only its latest changes, never some in between.
//
// # Sleep notes
//
// A silent session that blocks no other session only sleeps. The leader writes a sleep note to the
// log after a while, or at once if another session wants to change inodes under the sleeper's read
// leases. The note lists the session's write leases, locks and open inodes, and ends its read
// leases. The next leader reads the note in place of a hello, and so need not wait for the session.
//
// An idle mount asks for its note: it returns its leases, and says in a hello that it rests (Rest).
// That note lists no lease. The mount stays connected, but counts as silent, so it gets no lease
// and delays no other session. Its keep-alives only keep the session from ending after an hour.
// While it is connected, no other mount gets the volume lease either: each wake-up would recall
// that lease, which takes more than a second, and costs its holder the trust in its whole cache.
//
//  7. A note is made only when the mount trusts nothing: after SilentLimit (its clock keeps running
//     while its machine sleeps), or after a hello that says that it rests. From then on, the leader
//     handles no request of the session's streams, until a hello says that the mount is awake.
//  8. That hello is welcomed only after the note is removed from the log (BeginWake, FinishWake).
//     A lease that a note lists ends only after the log has replaced the note, or with such a
//     hello. So a note is true as long as it exists, under any leader: the session has been granted
//     nothing since.
//  9. The welcome says that the read leases have ended, and the mount heeds that before it trusts
//     anything. The mount keeps its write leases: no other session has accessed the inodes that it
//     changed under them and did not flush. Such an access ends the session at once.
//
// Special cases:
//
//   - The mount comes back while the note is on its way into the log. Its read leases then remain,
//     and the removal follows the note in the log. If the leader dies between the two, the next
//     leader finds the note; the mount was not welcomed, and says hello again.
//   - The mount misses the welcome, and no later welcome repeats that it slept. So a mount that has
//     missed a welcome after it stopped trusting its leases drops its read leases by itself.
//   - The leader dies before it acts on the note: the next leader starts with the note. If the
//     leader dies before the log has the note, there is no note.
//   - The session ends: the same command removes its note.
//   - A mount that is slow, or has a bad link, is heard now and then and gets no note. If it does
//     get one, it loses its read leases.
//   - Files that the mount opened under leases, without telling the leader, are not in the note. If
//     another mount removes them, they are gone.
//
// # Outages
//
// Silence may be the fault of the leader or of the network. The only master of a cluster keeps its
// term through both, and the mounts come back one after another. So the leader delays the end of a
// session in three cases (outage.go). A later end is always safe.
//
//   - The leader hears no session. Then no mount that could get an answer is blocked.
//   - A session comes back. The sessions that fell silent with it get SilentLimit from then on.
//   - The leader has stood still (RecordStall). The sessions that it heard until then get the same.
//
// A mount that fell silent at another time gets no delay, so a sleeping laptop holds nobody up.
//
// The leader refuses the mounts of a suspended volume, so their silence says nothing. It pauses
// that volume's table (Pause): no session ends or sleeps, and all timeouts begin anew at Resume.
//
// # Upkeep
//
// Compaction, merging, defragmentation and key renewal change files that no program has asked for.
// Their requests are patient (BeginPatientAccess): they recall write leases, but without a
// deadline, so they block nobody in the sense of invariant 4. The leader refuses such a request if
// the lease does not come back, and the upkeep tries again later. The deadline begins when another
// request wants the lease. Commits are always patient, because they do not wait (below).
// Upkeep takes turns as programs do: a commit that loses for ever would stop its whole chunk.
//
// # Why there is no deadlock
//
// Only reads wait for leases, and they do not hold up the mount's other requests. A Commit does not
// wait: the leader refuses it at once, without any effect. The mount then waits with a Get (alone)
// and repeats the commit. To return a lease, a mount must flush two things. One is the changes made
// under the lease, which no other lease can block. The other is file data, whose commit may include
// a file without a write lease. Such a file is open. Read leases on it come back after their hold,
// whatever else their holders wait for. A write lease on it makes the flush wait for another
// mount's flush. But by invariant 3, that mount could wait for no third one when it got the lease.
// So the last grant of a cycle would have been refused. A session keeps its place until it has
// returned its leases, so the flush does not queue behind a whole round.
//
// The changes may wait for the bytes of files that were closed before them, in any directory. A
// batch carries only files under the mount's write leases. It waits for chunkservers, and for
// commits of chunks that name no inode, so no lease can block it. If the chunkservers take no bytes
// for 10 s, a recall sends the changes alone.
//
// A firm turn can block the data of a file without a write lease, too. But it does so only while it
// waits for no lease, and a running turn ends by the leader's clock, whatever its mount waits for.
// That clock also ends the one cycle that remains: the operation in the turn needs a further
// directory, whose holder's flush needs the turn.
//
// # Cost
//
// Thousands of idle mounts each send a keep-alive every two seconds, so no event may visit all
// sessions. Decide (decide.go) examines only the sessions that changed while they were silent, and
// the sessions that are due: each session has a time before which none of its timeouts expires.
// Decisions use counts in place of visiting the other sessions. Decide visits all sessions only
// when the kinds of waiters change (waiterKinds), as when the first mount wakes among sleeping
// ones.
//
// # Order of messages
//
// The grants, recalls and returns of one directory arrive in the order in which they were decided,
// since each stream keeps its messages in order. On a new stream, the hello's claim is the truth
// (Claim): both sides discard the messages that were under way on the old stream. On the wire the
// volume lease has a number, which tells a return that crosses the next grant from a return of that
// grant.
//
// # Models
//
// model_test.go runs simulated mounts at random against the real Table, with queues, holds, series,
// prefetches, open files, and flushes that wait for another directory. An operation that waits for
// a second among busy mounts counts as starved. At the end of a run the clock stops, and all
// operations must finish: so no timeout hides a deadlock. The mounts also rest and wake, while
// their notes are on their way into the log.
//
// Spin explores every state of two mounts, and finds a violation for each rule that is left out
// (TestGuards). lease.pml has the messages about one directory: turns with gifts, kept leases,
// prefetches, streams that break, leaders that die and sessions that sleep, rest or end.
// rotation.pml has two directories with open files, and looks for deadlocks and starvation. No
// model has locks or the kernel.
package sessions
