// Package disk is the seam between our own files (the masters' log, among others) and the disk
// below them, so that tests can take the power away at any moment.
//
// OS is the real thing. Mem is a disk in memory that knows what was synced: Crash gives the disk as
// it may look after a power cut. A write is durable once Sync has returned, a name once SyncDir of
// its directory has; before that either may survive in parts, torn at SectorSize. What a failed
// Sync should have written can be read, and is never on the disk unless it is written again, as on
// Linux. Errors are those of the operating system, not wrapped.
//
// Direct is OS for a log: it writes past the page cache where that is safe.
package disk
