// Package chunkservers tracks the chunkservers of a cluster during one leader's term: their
// streams, their pending orders, which servers are dead, and the tickets for connecting to them.
//
// A chunkserver attaches (stream.go) and sends its inventory (inventory.go), which the leader
// compares with the state (compare.go). Then the server gets orders (orders.go) and reports their
// outcome (report.go). Package replicas decides which orders to give.
//
// # Attaching
//
// A server is alive only after both sides have accepted each other. The leader checks the server's
// first message, and introduces itself (introduce.go). The server agrees, or answers why it
// refuses. Only then does the log record a succession, or the server as alive. A new incarnation
// and a readmission come first. The status names a refusal of either side for as long as the server
// keeps trying.
//
//   - If the stream breaks or a process dies after the introduction, the server attaches again. It
//     records the leader only at the order Attached. So it claims no incarnation and no succession
//     of restored masters that have given way to the old ones.
//   - A late answer may reach a term that has ended, which can propose nothing.
//   - A server up to 0.6 gets no introduction, and counts as alive until it ends its stream. A
//     leader up to 0.6 sends none, and the server judges it by its first order.
//
// # Inventories
//
// All servers send their inventories to a new leader at once. An inventory consists of sums over
// ranges of chunk ids; the state keeps the same sums. The leader asks for the single replicas of a
// range only if the sums differ, or if the state has replicas there that are not GOOD. These are
// mostly the newest ranges. So the comparison costs a few replicas, however many a server stores.
//
// Equal sums are as good as a comparison replica by replica. A replica that is missing, unknown, or
// has another epoch, length, root or shard changes the sum; a replica that is not finalized changes
// the count. The server or the state may change between the sums and the server's answer. The
// leader then merely asks for more, or sees the same as with an inventory that was delayed for a
// moment. If the stream breaks, the comparison starts again on the next stream. A server that does
// not answer gets no orders and delays no other server. A server could lie in its sums, but equally
// about single replicas; where it matters, the server must prove its replica (prove.go).
//
// A server sends all its replicas unasked while the state still computes its sums, as in a new
// cluster (Attached.ranges).
//
// # Replicas that the log lacks
//
// A server may have a replica that no command has recorded: it has grown a shard and the report was
// lost, or the masters were restored from a backup. The leader adopts such a replica as GOOD, a
// shard together with its code, before the server takes orders (adopt.go). A shard that the row
// cannot name is a stray. It is neither replaced by a shard nor quarantined while the chunk may
// need it (strays.go). A replica that is not adopted may have a later epoch than the row. The order
// to erase the row's replica then erases this successor, unless it is longer than the chunk.
//
// # Replicas in quarantine
//
// A server offers each chunk in its quarantine. The leader reinstates an offered chunk whenever it
// lacks the chunk: the intact replicas on live servers do not give it (reinstate.go). It also
// reinstates a replica that an inventory misses, before it marks anything; so the right backup
// after a wrong one needs no repair. The leader then compares those ranges again. Once the server
// takes orders, the leader ends the stream instead. The new inventory shows the replica like one on
// a disk that has returned, and the rules above apply.
//
//   - No replica cycles. The leader quarantines no replica of a chunk that it lacks, and a server
//     replaces a replica only by a better one. A damaged replica stays in use as STALE until the
//     chunk is whole, and then nothing reinstates it.
//   - Nothing is stored. After a crash or a lost message, the next stream offers all chunks again.
//     A repeated order changes nothing. A server that finishes an order after the end of its stream
//     ends its next stream, too.
//   - An offer may be outdated or false, and so may an answer. That costs an order, or the stream.
//     A server that does not answer delays only its own first orders, by orderLife.
//   - A server of 0.6 offers nothing, and a leader of 0.6 ignores offers. The files that 0.6 has
//     left in quarantine need no change.
//   - A server has one replica of a chunk in use. So its quarantine adds no second shard, and two
//     damaged replicas on one server do not mend each other.
//
// # Invariants
//
//   - A server gets no orders before its inventory is compared: orders would change the replicas
//     under comparison.
//   - A server has at most one order per chunk. Orders are level-triggered: the caller repeats an
//     order until the state shows the result, and the stream skips orders that are under way.
//   - A Grow that fails leaves the shard GOOD.
//   - Gossip, a broken stream or a mount's complaint only starts a probe. A server is dead only
//     once the log says so (watch.go).
//   - The leader's own stalls do not count as a server's silence (Term.RunningClock).
//   - Chunkservers get the keys for an hour before any ticket for that hour is issued
//     (runFollowerUpdates).
//   - Every chunkserver refuses the sessions that have ended while their tickets are still valid
//     (refuse.go).
//
// # Closed ports
//
// The leader, the chunkservers and the mounts probe the chunkservers' data ports (package reach),
// and report the servers to which they cannot connect. The leader gathers the reports for the
// status (reach.go). They never make a server dead and start no copy, since the replicas are intact
// and any member could lie. If two servers agree, new replicas go elsewhere if they can.
//
// # Copied directories
//
// Two processes may have one identity. The process that serves keeps its place while it runs; the
// leader refuses the other, and names both in the status (duplicate.go).
//
// # The list of chunkservers
//
// Mounts and chunkservers follow the list of live chunkservers (follow.go). The cost of updating a
// follower depends on the size of the change, not on the size of the list:
//
//   - A list is named by a hash of its content (list.go). A follower states that name, so even a
//     new leader can send just the difference. A follower gets the whole list only if the leader
//     has never had the follower's list.
//   - The leader encodes a change once for all followers with the same list. Each follower gets
//     only the secrets for the servers that are new to it. A secret is an HMAC of 32 bytes and
//     takes 0.3 µs. That is too cheap to make a mount ask when it first needs a server, which the
//     mount could not do during an election.
//   - A follower's ticket names no server and stays valid under the next leader.
//
// A message is lost only together with its stream; on the next stream the follower states its list
// again. The leader sends secrets for a follower's old ticket only if the ticket belongs to that
// follower and is as this master would issue it, so lying gains nothing. A follower that claims a
// list it does not have lacks servers until it connects without that claim.
//
// At the start of a term no server is attached. That alone makes no server suspect; a failed probe
// does (watch.go).
//
// # Goroutines and locks
//
// Start launches three goroutines that run until the term ends. They watch the servers, watch their
// ports, and update the followers.
//
// Each stream has a reader and a writer goroutine, which end with it. Nothing waits for a server
// that does not read: that server loses its stream. A third goroutine per stream compares the
// inventory and then looks after the strays; only a few comparisons run at a time. A fourth one
// watches the offers, which have a lock of their own.
//
// Servers.mu guards the servers' records and the orders and strays of their streams. It is held for
// a few map operations, never while reading the state or calling an interface. Each follower has
// its own lock, taken before Servers.mu and held during an update, so that the follower's messages
// leave in order. The lock of the members' findings is never held together with another.
package chunkservers
