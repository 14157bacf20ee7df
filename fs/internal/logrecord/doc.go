// Package logrecord encodes and seals the records of the sync log (package synclog). A record has
// entries, and an entry has the bytes of one file that one fsync has made durable.
// docs/internals/FORMATS.md has the format.
//
// The package has no goroutines and no locks.
package logrecord
