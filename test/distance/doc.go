// Package distance runs work on real mounts behind delay lines (test/harness/line), and counts its
// round trips and bytes. scripts/bench --line prints these figures. The tests of this package check
// the counts, and never the times.
//
// A Site (site.go) has the servers of one filesystem (systems.go) in a network namespace: a master
// and three chunkservers, with two replicas. Each of its two mounts has its own namespace and line,
// so no chunkserver is local. All data lies in a tmpfs, so the figures show the network and not the
// disk.
//
// A Row (rows.go) is one piece of work. The site first writes the inputs of all its rows
// (inputs.go), through a mount beside the servers. Each row then gets new mounts with empty disk
// caches. A row that writes ends when the servers have all its changes. The counts are those of the
// first mount's line.
//
// A site ends with its process, also if that is killed.
package distance
