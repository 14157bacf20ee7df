// Package embedded runs a whole cluster, one master and one chunkserver, inside this process. `lcfs
// mount` starts it when no cluster is given. Both servers are the ordinary ones, with ordinary data
// directories, DIR/master and DIR/chunkserver-1. So the same directories can later run as services,
// and the cluster can grow. The servers listen on free loopback ports for other processes on this
// machine. The chunkserver and the mounts in this process call the master without a socket
// (Network). The mounts hand their sealed bytes to the chunkserver in memory (client.Handoffs).
//
// The package owns the lock on DIR, and makes no decision that belongs to a master or a
// chunkserver. It imports both; only commands and tests import it.
//
// # A missing folder is never replaced
//
// Start creates a server only while the volume is new (folders.go):
//
//   - It creates the master only if DIR has neither a chunkserver nor the file address. A first
//     start writes both after the master's folder, so an interrupted one passes.
//   - It creates the chunkserver only if the master knows none that has served. That also holds
//     after an interrupted first start, and after the restore of an offsite copy into a new
//     cluster. A master that was restored from a backup knows its chunkserver, and needs that
//     folder.
//   - Each chunkserver that has served must be the one in DIR. Release 0.6 has made a second one
//     when the folder was away, so such a volume is refused, too.
//
// A person gives up an absent chunkserver with the empty file DIR/accept-loss-of-NAME. Start then
// takes that server out, and afterwards removes the file; after a crash in between, the next start
// only removes the file. Commands for servers could not do this, because only a mount may start a
// master whose sync log has records. The file never takes out a chunkserver that last ran as a
// service, and counts for nothing while DIR has a chunkserver that was given up.
//
// Open files still take writes and syncs after their deletion. So the cluster looks at both folders
// each second while it is awake, and fails once one has been deleted. A move to another disk ends
// with a deletion; the writes that were confirmed during its copy are lost all the same.
//
// # Rests
//
// Both servers share one wait.Loops, which they find in their context. An awake mount, a call and a
// command in the log keep it awake. Their heartbeats rest together, and the master counts a rest as
// a stall, so neither server takes the other one for silent.
//
// # Goroutines
//
// One for each server, one for each folder and one that begins the rests; they end with the
// cluster's context. If a server or a watcher ends by itself, the others are stopped, too, and
// Failed tells the owner of the mounts.
package embedded
