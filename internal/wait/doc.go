// Package wait lets a goroutine sleep until its context ends or until the next tick, and wake
// another without blocking. It has no lasting goroutines, and holds no lock while it waits.
package wait
