// Package merkle computes the Merkle tree over a chunk's file. The tree has the shape of RFC 6962
// (section 2.1), with one leaf per lcfs.LeafSize bytes; the last leaf may be shorter.
//
//	leaf = H(0x00 ‖ bytes)    node = H(0x01 ‖ left ‖ right)    root of no bytes = H("")
//
// H is a parameter of the volume. A root means nothing without the length that it covers, so the
// two always travel together. The package does no I/O, starts no goroutine and has no global state.
package merkle
