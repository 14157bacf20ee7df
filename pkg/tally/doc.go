// Package tally counts the operations of programs on a mount and their latencies, by kind of
// operation. A mount counts with a Counter, and reports the increase to the masters as a Sum. The
// leader adds up the sums of all mounts.
//
// The numbers of kinds and buckets are on the wire: append new ones at the end. The package has no
// locks and no goroutines. A Counter is safe for concurrent use.
package tally
