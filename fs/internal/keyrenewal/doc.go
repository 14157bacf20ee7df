// Package keyrenewal reseals the metadata of a volume with the current key, in the background. It
// asks the masters for the inodes that still have an older key, reseals each of them, and repeats
// until none is left. File data keeps its old key. The package stores no state, so a new run
// continues where an interrupted run has stopped.
//
// Run has a few goroutines, which end with it. Each goroutine pauses for as long as it has worked,
// up to a second, so that programs come first.
package keyrenewal
