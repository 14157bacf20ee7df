// Package client connects lcfs processes to one another. It has the client of the data plane (Data,
// Chain), enrolment, and the connections to masters. The package retries requests and chooses
// replicas. Recovery that has to seal bytes again is left to the mount.
//
// # Data plane
//
// A chain has a connection to itself, so chains of servers cannot deadlock. So has each read from a
// near server, so a slow chunk delays no other. Data keeps idle connections for a minute
// (conns.go). Reads run in the caller's goroutine. A Chain has one goroutine, which receives the
// first server's replies and ends with Close or with the connection.
//
// A chunkserver on this machine passes descriptors of its replicas' files over a Unix socket
// (local.go). Read and ReadNear read synced bytes from these files (files.go). If the bytes are
// late or wrong, Read asks the servers. A descriptor is closed after some seconds, and the next
// read requests it again. Stream serves large sequential reads, and keeps their ciphertext out of
// the page cache (files_stream.go). A read of Stream that waits for the disk has a goroutine. If
// that goroutine is late, it keeps its buffer, and Stream starts no further read until it ends.
//
// The reads of a sweep (sweep.go) use one replica, and each says how many bytes of the sweep lie
// before it. The read that comes first has the disk fetch those bytes before its own. No read waits
// for another one's answer, and each is hedged by itself.
//
// A chain whose first server is in this process passes its bytes in memory (handoff.go).
//
// Appends are not acknowledged one by one. Bytes are durable through the receipts of a sync, or
// through a commit that carries them. A chain detects a dead server by a broken connection or by
// silence: a server sends a frame on each open chain every quarter of a second. Each server watches
// the next one in the same way, so the error names the server that fell silent.
//
// # Distance
//
// A server's round trip is the least one that the kernel has seen on recent connections (line.go).
// From 2 ms on, the server is far. A server behind a TCP proxy seems as near as the proxy. Reads
// and chains begin at the nearest replica, and equally near replicas share the reads (rank.go).
// Probes measure the servers that get no reads. Each probe has a goroutine, which Close ends.
//
// A new connection costs two round trips. So Data keeps a spare connection to each far server in
// use, and reads from that server share connections (pipeline.go). Every version of the server
// answers the requests of a connection in order. Small reads never queue behind large ones. A read
// that fails or is cancelled closes its connection; each other read on it is sent again. So a disk
// that hangs delays the reads behind it: until their hedge, or for 10 s if they have no other
// source.
//
// Large reads use few connections, and more while the line loses packets without being full.
//
// # Hedged reads
//
// A read's duration says little, as it depends on the line and on all other reads. So a watch looks
// at the bytes that arrive on the read's connection (hedge.go). Read asks a second replica if the
// connection is silent, or if an unusually old read gets a small part of its share of the rate.
// While other connections fill the line, the watch waits longer: the likely cause is a lost packet.
//
// # Shards
//
// Read takes a range of a coded chunk from one server (decode.go). If that server is unknown,
// suspect, failing or slow, Read requests the same range of other shards, each in a goroutine that
// ends before Read returns, and decodes it. Only the caller's check verifies these bytes.
//
// If that fails, Read gets the committed leaf hashes and goes leaf by leaf (gather.go), as a
// LeafReader does for a chunkserver's copy (leafreader.go). A row may be older than the replicas,
// so the last resort is to ask every replica for every leaf. A refusal accuses no server; only
// wrong bytes do.
//
// # Masters
//
// Masters.Search finds the leader for mounts and chunkservers. When a leader dies, all of them
// search at once, and the slowest one delays service for all. So each keeps a spare connection to
// every master; Search has a goroutine for that, which ends with Search. If a master is slow,
// Search asks the next one but lets the connection attempt go on, and each late answer lengthens
// the timeout. Search gives up quickly only on a machine that accepts no connection.
//
// Two locks are held over network I/O: that of DataConn keeps frames whole, and pipeline.sending
// keeps requests in order. sweep.mu is held while a local disk is asked to prefetch.
package client
