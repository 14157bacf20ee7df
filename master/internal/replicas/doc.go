// Package replicas keeps the wanted margin of each chunk on live servers, and erases all other
// replicas. It compares the state with the goal and gives the chunkservers their orders.
// placement.Plan decides what a chunk needs; the loops here add delays, retries and pace.
//
//   - place.go collects the candidates for a new chunk; package placement chooses among them.
//     place_reservedspace.go counts the bytes by which open chunks may still grow.
//   - reconcile.go finalizes and verifies the replicas of closed chunks, and erases garbage.
//   - scan.go lists the chunks that may need work. step.go gathers the facts for a plan, and begins
//     the copies of all loops.
//   - repair.go copies chunks whose margin is too low. repair_backlog.go counts the pending repairs
//     and why they wait; repair_copyrate.go measures the copy rate; repair_lost.go finds the
//     snapshots that have bytes in lost chunks.
//   - refill.go gives lost chunks new replicas, which 'lcfs offsite fetch' writes.
//   - trim.go erases surplus replicas.
//   - balance.go moves chunks from full servers to emptier ones, until their fill levels are close
//     (balance_serverfill.go).
//   - spread.go counts the chunks that lie in one zone, and copies them into another.
//   - coding.go has the settings for shards, and says what holds conversions up. coding_convert.go
//     turns whole replicas into shards, and back; coding_census.go counts the coded chunks.
//   - drain.go moves all chunks off a server that is to leave.
//   - compact.go asks mounts to compact chunks that are mostly garbage. In the same loop,
//     compact_merge.go finds the other chunks whose move pays, and compact_join.go the windows
//     whose join pays (package upkeep). compact_upkeep.go has what these share.
//   - reclaim.go frees garbage for 'lcfs compact', and reclaim_judge.go says what holds the rest.
//     reclaim_erase.go waits for the erasures, also when a local volume stops. stored.go says what
//     the stored bytes are for.
//   - freespace.go has snapshots dropped when disks run full. freespace_demand.go decides whether
//     programs should wait for space; freespace_status.go reports the space that is left.
//     freespace_share.go divides the disks among the volumes. freespace_recovery.go says whether
//     the cluster still recovers from an outage.
//   - backuphold.go ends the holds of backups when they are old or disks run full, and releases
//     chunks.
//   - scrub.go has all replicas read back from the disks.
//
// # Invariants
//
//   - The wanted margin is that of the chunk's own rule (state.Chunk.Wanted), which projects may
//     set above or below the cluster's setting.
//   - Each round derives its work from the state, so a lost message, a restart or a new leader
//     changes nothing.
//   - If half of the chunkservers die at once, the leader repairs only chunks with a single live
//     replica. The usual cause is a failed switch: the servers come back, and repairing every chunk
//     would fill the remaining disks. If a dead server will not come back, the operator drains it;
//     the leader then repairs its chunks, too.
//   - A chunk with several replicas comes to lie in two zones, if a second zone has room. A count
//     of the other chunks is outdated once a server attaches, a zone gets room or a repair cannot
//     use that room, and the status is not HEALTHY until the next one has ended. Counts also repeat
//     by themselves, in a hundredth of the leader's time and at least hourly, since a mount may
//     avoid a zone.
//   - Merging, joining and Reclaim begin only with room to spare, and while a new chunk gets its
//     replicas. So they cost no scheduled snapshot, no hold of a backup and no replica.
//   - A mount's complaint alone never lowers the number of replicas.
//   - A surplus replica is erased or replaced only after other servers with the wanted margin have
//     just proven that their disks hold the chunk. Replicas on a server that is being drained do
//     not count.
//
// # The reads of a move
//
// With three replicas, a move reads three bytes for each byte that it moves, and safety allows no
// fewer. Three replicas stay. If one of them were not read from its disk, it might be damaged while
// the erased one was intact, and the move would have lowered the margin. That includes the new
// replica: a sync does not show that a disk returns the bytes. The copy costs no fourth read,
// because its source is a replica that stays, and checks the bytes as it sends them. A replica that
// was checked within a day needs no read for its proof.
//
// # Shares
//
// A volume holds its files, its bytes in snapshots, and the garbage that snapshots pin. Shares
// exist only beside a further volume, and matter only when room runs out.
//
//   - A volume beyond its share gets no new chunk before LowOnSpace is reached, and the one that is
//     furthest beyond gets none first. That refusal drops no snapshot, and ends no hold.
//   - A volume within its share is refused only by full disks. If it fills them, scheduled
//     snapshots go, as in a cluster with one volume.
//   - Deleting needs no chunk, and compaction gets its chunks, so a volume can always shrink.
//   - Nothing is stored: a crash, a restore or a repeated request changes no verdict. A new leader
//     refuses no volume until the chunkservers have attached, and knows no garbage until its first
//     scan.
//   - The volume is that of the session, and all bytes are counted by the masters. A member that
//     lies can still ask for more replicas, keep chunks open, or call a chunk a compaction while
//     the leader asks for one.
//
// # The size of a share
//
// A volume with a quota has that quota and its limit for snapshots. The limits count for less if
// all these shares would exceed three quarters of the disks, and the largest quotas count as none
// if the quotas exceed the disks. The other volumes divide the rest equally, or half the disks if
// that is more. At twice the spare room, the volume that is furthest beyond its share gets no new
// chunk; at one and a half times, no volume beyond its share does. An open chunk counts as full
// there.
//
// # Goroutines and locks
//
// Start launches the goroutines that trim, compact, rebalance, spread, count, convert, end holds
// and search snapshots until the term ends; each conversion under way has one more. Several
// goroutines trim, each another chunk. Each proof for an erasure has a goroutine; at most maxProofs
// are under way on one server. The leader calls Reconcile in a loop, from one goroutine.
// DrainServer, Scrub, Reclaim and Refill run in their callers' goroutines, and end the goroutines
// that they start. A count of the stored bytes has a goroutine of the term.
//
// Manager.mu guards the urgent chunks and the server that is being drained; another lock guards the
// copy rate. Both are held for a few map operations, never while reading the state or calling an
// interface.
package replicas
