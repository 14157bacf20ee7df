// Package footprint limits the memory that the holder of one certificate can make a master keep.
//
// All connections of a certificate share one account of Limit bytes (account.go). It pays for the
// connections and their calls, for the messages that gRPC has received and not handed over, for
// the message that a handler works on, and for the answers that gRPC has not sent (grpc.go).
// A connection whose charge exceeds the limit is closed. Nothing waits for room: a peer that never
// finishes a message would stall the others.
//
// gRPC does not tell how much it holds, so a Conn counts the bytes that pass it, and errs on the
// high side. An answer counts until its bytes are written (frames.go), or, if its call was
// cancelled, until the connection ends. The count of received bytes includes frame headers and
// pings, and grows with a connection's age. It is cut to the most that gRPC can hold for the open
// calls, so a chunkserver's stream never reaches the limit that way.
//
// Masters have no limit, and neither has a machine with the key of a volume: all nodes of a
// Kubernetes cluster may share one certificate. Their connections count nothing. The exemption ends
// when the machine is shut out.
//
// # Goroutines and locks
//
// Package master runs Table.Watch. Table.mu and Conn.mu are never held together.
package footprint
