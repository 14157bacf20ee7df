// Package offsitecmd has the commands below 'lcfs offsite'. Package offsite does their work, and
// package destination finds DEST.
//
// A run is a command and no part of a master, so a bucket's credentials stay out of the masters'
// process and state. The masters learn only a destination's address, its schedule, and the outcome
// of its last run. From these the leader tells each machine's timer whether a copy is due, so
// several machines can share a schedule.
//
// Only 'fetch' does its work here (fetch_refill.go), with a few goroutines that end with each pass.
package offsitecmd
