// Package master runs one master of a cluster. A master holds no key of a volume.
//
// The package has three subjects:
//
//   - The start. join.go and restore.go create a master's directory. master.go runs the master,
//     services.go serves its connections, and gossip.go joins the gossip. private.go keeps a
//     mount from running the master of a cluster that has servers elsewhere.
//   - The other masters. peers.go connects raft, election.go lets callers wait for a leader, and
//     members.go adds and removes voters. diverged.go and rollback.go handle masters whose states
//     differ or have gone back. duplicate.go keeps a copy of a running master out.
//     successor.go keeps a restored master and the old ones apart, and standby.go hands the lead
//     back.
//   - One term of the leader. leader.go creates the parts of a term and connects them.
//     sweep.go drives long changes of the state.
//
// All other work is in packages below internal:
//
//	access        who belongs to the cluster: connections, tokens, certificates
//	footprint     the memory that one certificate can make this master keep
//	admin         the operator's commands: settings, drain, remove, backup
//	backups       this master's automatic backups
//	report        status, health, metrics, and the data of events and dashboard
//	mounts        sessions, leases and locks
//	chunkservers  streams of chunkservers, and which servers are dead
//	replicas      placement, repair, rebalancing
//	snapshots     the volume's snapshots
//	local, term   the context of the above: this master, and this term
//	datadir       the data directory
//
// # Invariants
//
//   - The masters' knowledge is the state (internal/state), and only commands in the log change it.
//     A leader's memory holds only facts that the next leader learns again: streams, leases, open
//     inodes, heartbeats, running orders. A silent mount would not tell the next leader, so its
//     facts go into the log, too.
//   - A leader serves nothing before it has applied all entries of earlier terms, and nothing after
//     it has lost the lead.
//
// # Goroutines and locks
//
// Run ends all goroutines that it starts. The goroutines of a term end with leader.stop. A
// goroutine that serves a stream ends with the stream, at the latest when the master stops.
//
// Each part of a term has its own lock, and calls no other part while it holds that lock. So these
// locks need no order. The locks of package access come before all of them.
package master
