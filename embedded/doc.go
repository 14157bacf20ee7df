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
// Goroutines: one for each server, which ends with the cluster's context. If one server ends by
// itself, the other is stopped, too, and Failed tells the owner of the mounts.
package embedded
