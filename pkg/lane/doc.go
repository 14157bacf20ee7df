// Package lane adds a second connection to the stream between a mount and its leader. A lane
// carries the commands that a program waits for: the commit of an fsync.
//
// gRPC passes each message through two goroutines at each end, and waking them takes longer than
// the sync of a fast disk. On a lane, the waiting goroutine writes its command and reads the answer
// itself. At the master, one goroutine reads the command, syncs the log and answers. All other
// messages stay on the gRPC stream, and do not wait for that sync. A lane carries one command at a
// time; meanwhile other commands take the stream.
//
// # One order
//
// Leases, keys and commands rely on the order of a stream's messages. So each message has a field
// after: the number of messages sent before it on the other connection. The receiver delivers those
// messages first, and its users see the two connections as one stream. If the lane fails, the
// stream ends, and the mount sends its unanswered commands again on the next stream.
//
// # Opening
//
// The leader's welcome has a random token. A mount that has waited for
// some commands connects to the same address with TLS, asks for pki.ProtoLane, and sends its
// session id and the token. The master answers with one byte if the certificate belongs to the
// stream's member, and the stream has had no lane. Otherwise the master closes the connection, and
// the stream goes on without a lane. Idle mounts open no lane, which spares a new leader thousands
// of handshakes. After the opening, each message is 4 bytes of length, big-endian, and protobuf.
//
// # Goroutines and locks
//
// At each end, one goroutine at a time sends, and one calls Each. A MountEnd starts a goroutine to
// connect, and one to read a slow answer; both end with the stream. order.mu is held while a
// message is delivered, so the receiver gets one message at a time.
package lane
