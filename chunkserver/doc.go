// Package chunkserver stores replicas of chunks, and serves them to peers that present a capability
// signed by a master. A chunkserver holds no volume key and decides nothing about the cluster. It
// opens a control stream to the leader, and carries out the leader's orders.
//
// A data connection serves one request or chain at a time, with one goroutine. While a chain is
// open, a second goroutine sends a heartbeat four times a second, and reports at once if the next
// server of the chain has failed. A server forwards bytes before it writes them, so all servers of
// a chain work in parallel. Appends get no answer; syncs do. Each sync has its own goroutine, so
// appends continue meanwhile. When the leader reports that a session has ended, the server closes
// the session's connections and refuses new ones. No session gets all connections (data_slots.go).
//
// The server hashes all bytes that arrive on a connection. Only a mount in its own process may hand
// over a buffer with its leaf hashes (client.Handoffs).
//
// A replica is whole or a shard. One order, Copy, makes either from any sources (copy.go,
// copy_shards.go); the server's own earlier replica is the first source. Reads name offsets in the
// chunk, whatever the replica is; only parity has a request of its own.
//
// The server offers the leader each chunk in its quarantine, and reinstates a replica from there on
// the leader's order (control_reinstate.go). A new inventory then tells the leader what has come
// back.
//
// # Disks
//
// A server starts with any of its disks, in any order. Each disk has the server's identity and the
// masters' addresses; the newest certificate counts (identity.go). A server of 0.5 has them only on
// its first disk, and each start copies them to the others. A start treats each directory as
// follows (disks.go):
//
//   - An empty directory is a new disk if it is a mount point. So is one on a filesystem that is
//     neither the system's nor another disk's, and holds no disk's mount point (disks_mounts.go).
//   - Any other directory without the server's data may be a bare mount point. The server waits for
//     Config.DiskWait, and then reports the disk as missing. It writes nothing there.
//   - A disk that cannot be read, or whose VERSION or id is damaged, has failed.
//   - A disk of another server, of a newer format, in use, or closed to this user stops the start.
//
// The mount table decides what is mounted, because a container gets even a bare mount point of its
// host as a mount. A mount counts only if it shows the top of a filesystem, or the same folder of
// one as at the last start with that disk. If the table or the note of that start is missing, or
// the disks' notes differ, the server formats nothing. A start of 0.6 neither reads nor renews that
// note. None of this concerns a directory that has the server's data.
//
// Two machines may each have some disks of one server. They are duplicates, like a copied
// directory, and the leader gives keys to only one of them (control_duplicate.go). The masters
// refuse a removed server by its name, whichever disk it starts from.
//
// # Goroutines
//
// The control stream (control.go) has one goroutine that receives, one that sends, and a few that
// carry out orders. One goroutine scrubs each disk, and one checks doubtful replicas (scrub.go).
// Run ends all goroutines, and closes the store last. At each heartbeat of the leader, the server
// probes the ports of a few peers (package reach).
package chunkserver
