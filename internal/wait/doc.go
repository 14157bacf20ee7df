// Package wait lets a goroutine sleep until its context ends, and wake another without blocking. It
// has no goroutines and no locks.
package wait
