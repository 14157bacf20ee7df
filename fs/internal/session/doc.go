// Package session is a mount's standing with the masters: one stream at a time to the leader, which
// carries reads, commands, keep-alives, leases and locks.
//
// # What it promises
//
// A command takes effect exactly once, in the order of Submit, whatever breaks: it keeps its number
// over every reconnect and is sent again until the leader has given its result. A result may be a
// refusal. Only the end of the session (the masters heard nothing for too long, or ended it) leaves
// commands without a known effect; they get Kind Fenced, Events.Ended is called, and a new session
// begins. Reads go on in it.
//
// # Trust
//
// What a mount knows under its leases may be believed only while the masters cannot have
// given them to others: until trustFor (8 s) after it *sent* the last keep-alive that was
// answered. The masters wait longer (10 s), from when they *received* one, and the leader
// answers a keep-alive only after a majority has confirmed that it leads. So a session never
// ends, nor a lease move, while its mount still believes; the two seconds between are room
// for clocks that run at different speeds.
//
// The clock is CLOCK_BOOTTIME, so that a suspended machine wakes without trust. Nor does it believe
// any answer on a stream that was silent for that long: a master that slept too, on the same
// machine perhaps, does not know yet that another one leads.
//
// # Masters that go back
//
// The masters' answers say how far their log had come, with proof. The mount shows the newest to
// each master that it greets: one that has forgotten what this mount knows ends the session, and
// nothing of it is taken for true in the next.
//
// # Leases
//
// This package passes on what the masters grant and recall, and says in each hello what the mount
// has; package names knows what that means, master/internal/sessions has the rules. The lease on
// the whole volume is lcfs.WholeVolume among directories here, but has a number on the wire, as
// older masters and mounts know it.
//
// # Who may
//
// Each hello is signed with the key by which the keyring knows this member. Masters serve
// nobody else, once somebody has been taken out. When they no longer know a mount, its calls
// fail until they take it again.
//
// # Goroutines and locks
//
// run (reconnects, reads from the stream; ended by Close), and per stream a clock. Whoever
// waits for an answer sends what is in the queue himself (Send), one at a time and without a
// lock, so that no goroutine has to be woken for it. Package names submits under its own lock,
// which the reader needs to deliver answers, and sends once it has given that up. Who cannot
// wait for the master has another goroutine send. What has no answer when a stream ends goes
// to the front of the queue. Attend also brings the result of a command in the caller's goroutine
// (package lane); for that moment the caller is the reader.
//
// The queue has no limit of its own: its users bound what they have under way.
//
// calls has the queue and what was sent from it; Session embeds it and keeps the stream. One mutex,
// mu, guards the fields of both and of the stream; no callback runs under it. Answers and Events
// are delivered by the reader, in the order in which they came: those who take them must not wait
// for another one. What has to be flushed before a lease goes back, or a snapshot is taken, has a
// goroutine of its own, for which Close waits.
package session
