// Package session keeps a mount's session with the masters. It holds one stream at a time to the
// leader; the stream carries reads, commands, keep-alives, leases and locks.
//
// # Guarantees
//
// A command takes effect exactly once, in the order of Submit, despite broken connections and
// changes of leader. The command keeps its number over every reconnect, and is sent again until the
// leader has returned its result. A result may be a refusal. Only the end of the session leaves the
// effect of commands unknown; a session ends when the masters have heard nothing for too long, or
// end it on purpose. The unanswered commands then fail with Kind Fenced, Events.Ended is called,
// and a new session begins. Pending reads continue in the new session.
//
// With Config.Shared, the next process continues the session as if its stream had broken
// (inherit.go). The owner of a command records it, and the next process calls Resend.
//
// # Trust
//
// A mount may trust its leases only while the masters cannot have given them to another mount. Its
// trust lasts for trustFor (8 s) after it *sent* the last keep-alive that was answered. The masters
// wait longer (10 s), counted from when they *received* a keep-alive. And the leader answers a
// keep-alive only after a majority has confirmed that it leads. So a session never ends, and a
// lease never moves, while the mount still trusts it. The two seconds of difference allow for
// clocks that run at different speeds.
//
// The clock is CLOCK_BOOTTIME, so a suspended machine wakes without trust. The mount also ignores
// all answers on a stream that was silent for trustFor. The master may have been suspended too,
// perhaps on the same machine, and may not know yet that another master leads.
//
// # Masters with an older log
//
// The masters' answers carry their log position, with a proof. The mount shows the newest position
// to each master that it greets. A master whose log lacks that position ends the session, and the
// next session trusts nothing from the old one.
//
// # Leases
//
// This package passes on the masters' grants and recalls, and lists the mount's leases in each
// hello. Package metadata acts on leases, and master/internal/sessions has their rules. In this
// package's API, the lease on the whole volume is the directory lcfs.WholeVolume. On the wire it
// has a number instead.
//
// # Rests
//
// The session rests while its Config.Loops do (rest.go). Only a hello begins or ends a rest, so the
// session then ends its stream, and asks the same leader over a new connection. The old one may
// have died while the machine slept. Before the hello of a rest, the mount returns all its leases.
// That hello says "resting" only if it claims nothing and no call waits; otherwise the mount wakes.
// The session never breaks a hello off for a wake-up, so the leader gets the hellos in order.
//
//	event                                result
//	a call comes during the hello        it waits for the welcome, and then for the next stream
//	the welcome is lost                  the next hello says the same, or that the mount is awake
//	no master answers                    the leases stay, untrusted; one search in a minute
//	the leader is of 0.6                 its welcome confirms no rest, and the mount wakes
//	the leader sends a keyring or work   the mount wakes
//	the process ends                     the next one begins awake
//
// # Membership
//
// Each hello is signed with the member's key from the keyring. Once any member has been removed,
// the masters serve only mounts with such a key. If the masters no longer accept a mount, its calls
// fail until they accept it again.
//
// # Goroutines and locks
//
// The goroutine run reconnects and reads from the stream until Close. Each stream also has a
// goroutine for keep-alives. A caller that waits for an answer sends the queue itself (Send), so
// that no goroutine has to wake. Only one caller sends at a time, and it holds no lock meanwhile.
// Package metadata queues commands under its own lock, which the reader needs to deliver answers,
// and sends them after releasing that lock. A caller that must not wait for the master starts a
// goroutine to send. When a stream ends, its unanswered calls go to the front of the queue. Attend
// also receives a command's result in the caller's goroutine (package lane); for that moment the
// caller is the reader.
//
// The queue has no limit of its own: its users bound their calls in flight.
//
// The type calls holds the queue and the calls in flight; Session embeds it and keeps the stream.
// One mutex, mu, guards the fields of both types and of the stream; no callback runs under it. The
// reader delivers answers and Events in the order of arrival, so a callback must not wait for
// another answer. A flush before the return of a lease, or before a snapshot, runs in a goroutine
// of its own, for which Close waits.
package session
