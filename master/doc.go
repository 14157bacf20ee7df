// Package master runs one master of a cluster: the process, its data directory, its services and
// who may use them, and a term for as long as it leads. It holds no key of a volume.
//
// Files in the order in which a cluster meets them: join.go and dir.go make a master, master.go
// runs it, leader.go makes the parts of a term and joins them, services.go lets mounts and
// chunkservers in, lanes.go the second connections of mounts. Access: enrol.go, connections.go,
// renew.go (certificates), authority.go (who makes them). People: admin.go, status.go, health.go,
// http.go, page.go, drain.go, remove.go, backup.go, wentback.go (masters that have forgotten
// changes). The other masters: peers.go, understood.go (which commands they know), parted.go (they
// have another state).
//
// What a leader does is in packages of their own, below internal: mounts, chunkservers, replicas,
// and term, which all of them use.
//
// Who has shown no certificate talks to a gRPC server of its own, which knows nothing but the
// enrolment.
//
// # Invariants
//
//   - What the masters know is the state (internal/state), changed by commands in the log
//     alone. A leader's memory holds only what the next leader learns anew: streams, the lease,
//     inodes held open, heartbeats, orders under way. What it would not learn, as a mount is
//     silent, is in the log too.
//   - Nothing is served before all entries of earlier terms are applied, and nothing once the lead
//     is lost.
//
// # Goroutines and locks
//
// Run ends all it started. Each term has its own: they end with leader.stop. What serves a stream
// ends with that, at the latest when the master stops.
//
// Each part of a term has a lock of its own. None of them calls another one while it holds it, so
// there is no order among these locks to keep.
//
// # Data directory
//
//	VERSION       "lcfs master 1"
//	id            lcfs://CLUSTER/master/ID, written last when a master is made
//	identity.pem  package pki
//	masters.key   32 bytes, mode 0600: seals the CA, ticket and gossip keys that are in the state
//	genesis       those secrets, sealed, until the first command has put them there
//	masters       where the others were at the joining
//	log/          internal/consensus
//	state.db      internal/state
//	parted-….backup  what this master had and the others lacked: see parted.go
//	forget        log and state are to be removed, as the others have another one
//	control.sock  the Admin service, mode 0600
//	page.pem      with --https: the certificate of the page, which people may replace, and its key
//	lock          held with flock
package master
