// Package csi is the driver for the Container Storage Interface. It offers projects in one
// directory of a mount as volumes. Another process runs that mount, and the kernel keeps the bind
// mounts, so programs never depend on the driver's process. See docs/internals/adr/0015.
//
// In this package, "volume" and "snapshot" have the meaning that they have in CSI.
//
//	DIR/volumes/ID/data         a volume: a project with a quota
//	DIR/volumes/ID/record.json  says that this driver made the entry, and from what
//	DIR/.clones/ID/…            a snapshot, in the same form; no node publishes it
//	DIR/.clones/.ID.cut         the note of a snapshot that is cut, but not yet copied
//	DIR/.trash/…                deleted entries, until the controller has removed them
//
// # Invariants
//
//   - The directory is the only state. One rename creates an entry, complete and durable, and one
//     rename deletes it. The driver may die between any two system calls, and several may run.
//   - The driver changes and copies only entries whose record names it. It publishes those, and the
//     existing directories that Config.Allowed covers (existing.go). It unmounts only bind mounts
//     of the volume that the request names.
//   - No container's runtime can make a directory writable that Config.Allowed only lets pods read
//     (lock.go).
//   - A volume is unpublished only when its mount has no earlier change in memory, or is
//     dead (health.go).
//   - Every request first checks that DIR lies in an lcfs mount. Without that check, a missing
//     mount would look like a deleted volume, or put plaintext on the node's disk.
//   - Other machines can write to DIR, so the driver follows no symbolic link below it.
//   - A copy shows its source at one moment, because it is read from a temporary snapshot.
//   - A snapshot shows the moment that a request has reported, or never becomes ready (cut.go).
//
// # Failures
//
//   - The driver dies during a copy: the draft stays, with an unlocked lock file. The repeated
//     request or the sweeper removes it. For a snapshot with a note, they copy the same cut again.
//   - The temporary snapshot of a note is gone: each request fails, until one deletes the snapshot.
//   - A request times out: its job goes on, and the repeated request waits for that job.
//   - The driver dies while it gives a volume to a pod's group: the volume is not published yet, so
//     the repeated request does the rest (group.go).
//   - Two controllers make the same entry: the draft's lock holds on all mounts, so one waits.
//   - The mount dies as a whole: its bind mounts stay dead until they are published again
//     (heal.go).
//   - The mount cannot use its servers: a node's request fails with the reason after a few seconds,
//     and its work goes on. A late publication does nothing; a late unpublication completes.
//
// # Goroutines and locks
//
// Serve runs the gRPC server. The controller adds a sweeper, and a goroutine for each job. All end
// with the context of Serve, which does not wait for them: a call into a mount without masters
// cannot be interrupted, and the driver may die at any time. The one lock, controller.mu, guards
// the table of jobs. Jobs take turns to sync the mount (syncs.go).
package csi
