// Package mastertest helps tests and tools simulate more members of a cluster than could enrol in a
// reasonable time.
package mastertest
