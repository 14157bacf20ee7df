// Package inside carries gRPC streams within one process, without a network. A mount and a
// chunkserver use it to reach a master in the same process.
//
// The server has the same handlers, interceptors, limits and authentication as on the network. Each
// stream begins with a TLS handshake in memory. Only the handshake's result is kept: messages
// within a process need no encryption. Messages are encoded as on a network, so the two sides share
// no memory.
//
// A stream has a queue in each direction, large enough that senders seldom wait. The stream's
// handler has a goroutine. Messages need none: the sender wakes the receiver. At each end, one
// goroutine at a time may send, and one may receive.
//
// Hand is a shortcut for a sender that waits for the answer. A receiver that waits in Each then
// runs in the sender's goroutine, and gets the message itself, not a copy.
package inside
