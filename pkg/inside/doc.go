// Package inside lets parts of one process call one another's gRPC streams without a network: what
// a mount and a chunkserver use towards a master beside them.
//
// The server's handlers, interceptors and limits are those of its network. So are the checks of who
// calls: each stream begins with a TLS handshake in memory, of which only the outcome is kept, as
// nobody else can read or change what a process keeps for itself. Messages are bytes on their way,
// as over a network, so that neither side sees what the other one does with its own.
//
// A stream is a queue in each direction, with room enough that senders seldom wait. Its handler has
// a goroutine; messages need none: who sends wakes who receives. One goroutine at a time may send
// at an end, and one receive.
//
// Hand is for a message whose sender waits for the answer: a receiver that waits in Each takes it
// in the sender's goroutine, and gets the message itself, not its bytes.
package inside
