// Package lcfs holds the basic types of the filesystem: identifiers, byte ranges, geometry, limits
// and the one error type.
//
// It imports only the standard library, and every other package may import it. It does no I/O. All
// types are plain values without locks, and safe to copy.
package lcfs
