// Package mounts serves the mounts of a cluster during one leader's term. It answers their reads,
// puts their commands into the log, and tracks each mount's leases, locks and open inodes.
//
// Volumes (volumes.go) hands each stream to the Mounts of the volume in its certificate. A Mounts
// has its own tables, and reads the state only through a view without the other volumes. So a
// lease, a lock or an open with a foreign number concerns no other volume.
//
// A mount says hello (stream_hello.go). On the same stream (stream.go) it then reads rows (get.go),
// sends commands (command.go) and takes locks (lock.go). Package sessions decides which mount gets
// which lease; lease.go tells the mounts. Mounts that change the same inodes take turns
// (turns.go). All messages to a mount pass through one queue (stream_outbox.go). The log
// stores the leases and locks of silent mounts, and which mounts rest (session_sleep.go). The
// keyring says which member a session belongs to and which members were removed (keyring.go,
// keyring_lastmounts.go); keyring_renewal.go tracks how far the mounts are with resealing under the
// newest key. This package cannot decrypt anything.
//
// Members with the right to do so create, change and delete projects (projects.go). Mounts reserve
// room in projects with commands. A mount that lacks room asks the leader to recall other
// reservations and to free removed files (projects_quota.go, projects_orphans.go). No request about
// projects touches a lease, so a new leader serves them before all sessions have said hello. Only
// removed files wait. The same members take temporary snapshots (projects_temporary.go).
//
// Any mount may read its volume's edits and the names of the machines in them (edits.go). It may
// have all mounts of the volume flush before that (flush.go); one goroutine answers those requests
// of a stream. A mount may also ask which machines have a file open (opens.go) or locked
// (lock_list.go), and which ones have lately recalled one another's leases (recalls.go).
//
// # Invariants
//
//   - A session needs a signature with a member key. Once the volume exists, that key needs a slot.
//   - The commands of one mount are proposed in their order of arrival, without waiting for one
//     another. Their results go out in the same order. commands.propose names three exceptions.
//   - Checks that need keys or clocks happen before a command is proposed: receipts, rights, and
//     whether a keyring succeeds the current one. Applying a command checks only rows and numbers,
//     in the same way in all versions.
//   - The leader's clock alone ends the sessions of an expired member, but shuts out no machine:
//     that needs Term.ConfirmedNow. A new leader shuts out none before it has asked the masters.
//   - A decision about leases or locks enters the outbox in the same step in which it is made, so
//     no recall overtakes its grant.
//   - An ended session first loses its open inodes and locks. Then its mount and the chunkservers
//     are told. Only then can other sessions get its leases (ForgetSession).
//
// # Suspended volumes
//
// To the mounts of a suspended volume, the cluster has no leader (volumes_suspend.go). A
// mount waits that out without an error, and reaches no chunkserver once its cached rows are too
// old. Suspend stores an option, recalls the leases, has the mounts flush, and ends their streams.
// The leader then holds each hello for some seconds, and refuses it. The sessions keep their locks,
// open files and reservations, since their table is paused.
//
//   - The leader dies, also in the middle of Suspend. The next one reads the option before it
//     serves a hello. Changes that were not flushed wait in their mounts.
//   - A hello is under way. It finds the suspension under Mounts.mu, or its stream is ended.
//   - A request comes twice, or two cross. They run one after the other, and each says what it
//     wants.
//   - A mount ends. It has flushed, and has had no write lease since, so only the bytes of files
//     that were still open can be pending. Its session ends after the resume, like any silent one.
//   - A member is removed, or the volume is destroyed. The sessions end as always.
//   - The masters are restored. The backup's suspensions hold; a new cluster drops them.
//   - A changed mount ignores all this. It gets no rows, and its capabilities expire within an
//     hour.
//
// # Why reads are not stale
//
// The leader answers a Get from memory, without asking the other masters. A deposed leader that
// does not know it yet could answer with old rows, but that harms no mount. A session listens to
// one leader at a time. Until every session has said hello to the new leader or has ended, the new
// leader allows changes only under leases, and the old leader knows those leases (package
// sessions).
//
// Besides, a leader without a majority steps down within a second. It answers a keep-alive only
// after a majority has confirmed it since the keep-alive arrived, and a mount whose keep-alives
// stay unanswered for 8 s stops trusting its cache. A mount that was suspended together with its
// leader misses all this, so it gives up the stream before it trusts an answer.
//
// # Goroutines and locks
//
// Until the term ends, one goroutine checks timeouts, and one frees destroyed volumes. Each stream
// has a reader. While there is work (stream_workqueue.go), the stream also has a goroutine for
// requests that must wait, and one that sends results and lingers for a moment. All of these end
// with the stream. The commit of an fsync may arrive in the goroutine of a lane, or of a mount in
// this process (package lane); that goroutine sends the result itself unless an earlier result is
// due. One goroutine answers the keep-alives of all mounts (stream_keepalive.go), so thousands of
// idle mounts cost almost nothing. Each MakeRoom has a goroutine for a second at most, and those
// under one quota share a goroutine that frees orphans. One goroutine answers a stream's requests
// about temporary snapshots. Only its own stream waits for a slow mount. The stream's queues are
// bounded (stream_budget.go): a mount that exceeds them waits or loses the stream.
//
// Mounts.mu guards the tables of sessions, opens and locks, and the map of streams. It is held for
// a few map operations, never while sending, reading the state or calling an interface. The lock
// order is Mounts.suspending, Volumes.mu, Mounts.noting, Mounts.mu, outbox.mu.
package mounts
