// Package disk is the interface between lcfs's own files, such as the masters' log, and the disk.
// It lets tests cut the power at any moment.
//
// OS is the real filesystem. Direct is OS for a log: it bypasses the page cache where that is safe.
// Mem is a disk in memory that tracks syncs, and Mem.Crash returns the disk as a power cut may
// leave it.
//
// A write is durable once Sync has returned, and a name once SyncDir of its directory has returned.
// Before that, a crash may keep any part of the changes, torn at SectorSize. As on Linux, the bytes
// of a failed Sync stay readable, but never reach the disk unless they are written again. Errors
// are the operating system's, not wrapped.
package disk
