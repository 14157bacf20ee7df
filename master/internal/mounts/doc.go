// Package mounts serves the mounts of a volume for one leader: it answers what they read, puts
// their commands into the log, and knows what each of them has: leases, locks, inodes held open.
//
// A mount says hello (hello.go) and then asks on the same stream (stream.go) for rows (get.go),
// changes (command.go) and locks (lock.go). Who may have which lease package sessions decides;
// lease.go tells the mounts. Those that change the same things take turns (turns.go). All that a
// mount hears goes through one queue (outbox.go). What silent mounts have is noted in the log
// (sleep.go). Whose a session is, and who has been taken out, follows from the keyring (keyring.go,
// visits.go); renewal.go knows how far mounts are with sealing everything with its newest key.
// Nothing here can open what is sealed.
//
// # Invariants
//
//   - Commands of one mount are proposed in the order in which they came, without waiting for one
//     another, and their results go out in that order.
//   - What needs keys or clocks is checked before a command is proposed: receipts, and that a
//     keyring is the successor of the present one. Applying a command checks what rows and numbers
//     show, the same in all versions.
//   - A decision about leases or locks goes into the outbox in the same step in which it is made,
//     so that no recall overtakes its grant.
//   - A session that has ended gives up its opens and locks, then its mount and the chunkservers
//     hear of it, and only then do others get its leases (Ended).
//
// # Is an answer the newest?
//
// A Get is answered from the leader's memory, without asking the others. A leader that was replaced
// and does not know it yet could answer with old rows, but to nobody whom that harms: until every
// session has said hello to the new leader or has ended, that one lets mounts change only what they
// have leases on, of which the old one knows (package sessions), and a session listens to one
// leader at a time. Besides, a leader without a majority steps down within a second, and
// keep-alives are answered only after a majority has confirmed it since they came: a mount whose
// keep-alives stay unanswered for 8 s stops trusting what it holds. A mount that has slept together
// with its leader, and so missed all that, gives up the stream before it believes an answer.
//
// # Goroutines and locks
//
// Start lets time pass for the sessions, until the term ends. A stream has a reader, and as long as
// there is something to do (line.go) a goroutine that works on what has to wait and one that sends
// results, which stays for a moment longer; they end with it. The commit of an fsync may come in
// another goroutine, that of a lane or of a mount in this process (package lane), which then sends
// the result itself if no earlier one is due. One goroutine answers the keep-alives of all mounts
// (alive.go): thousands that do nothing cost next to nothing. Nothing waits for a slow mount but
// its own stream, whose queues are bounded (budget.go): a mount that asks for more waits, or loses
// the stream.
//
// One lock guards the tables of sessions, opens and locks and which streams there are. It is held
// for a few map operations, never while something is sent, the state is read or one of the
// interfaces is called. noting comes before it, the lock of an outbox after it.
package mounts
