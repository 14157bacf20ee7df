// Package lane gives the stream between a mount and its leader a second connection, for commands
// that a program waits for: the commit of an fsync.
//
// gRPC passes each message through two goroutines at each end, and to wake them takes longer than
// the sync of a fast disk. On a lane the goroutine that waits writes its command and reads the
// answer itself. At the master one goroutine reads the command, syncs the log and answers. All
// other messages stay on the gRPC stream, and none waits for that sync. A lane has one command
// under way at a time; others take the stream meanwhile.
//
// # One order
//
// Leases, keys and commands rely on the order of a stream's messages. So each message says how
// many were sent on the other connection before it (after), and the receiver takes it behind
// those. For its users the two connections are one stream. If the lane fails, the stream ends,
// and the mount sends what has no answer again on the next one.
//
// # Opening
//
// The leader's welcome has a random token; older masters send none. A mount that has waited for
// some commands connects to the same address with TLS, asks for pki.ProtoLane, and sends its
// session id and the token. The master answers with one byte if the certificate is that of the
// stream's member, and the stream has had no lane. Otherwise it closes the connection, and the
// stream goes on without. Idle mounts open no lane, so a new leader does not shake hands with
// thousands. Then each message is 4 bytes of length, big-endian, and protobuf.
//
// # Goroutines and locks
//
// One goroutine at a time sends at an End, and one calls Each. A mount's End starts one that
// connects, and one that reads an answer which takes long; both end with the stream. order.mu is
// held while a message is taken, so the receiver gets one at a time.
package lane
