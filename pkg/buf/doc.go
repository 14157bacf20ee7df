// Package buf is a pool of byte slices. Touching fresh memory is slow, and a mount moves most of
// its data in buffers of a few sizes. A buffer has one owner. The owner may return the buffer to
// the pool, and must not touch it afterwards.
package buf
