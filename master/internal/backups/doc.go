// Package backups writes a master's automatic backups into its data directory, and deletes old
// ones. Package admin makes the bytes of a backup. The state holds chunks for the newest backups
// (state/backup.go), and package replicas ends these holds.
//
// # Invariants
//
//   - A backup gets its name only once it is complete and synced, so a crash leaves none in part.
//   - The masters learn that a backup is saved only after that. Until then they hold the chunks of
//     the previous one, too.
//   - Backups leave room for the state and the log: writing stops when the disk runs low, and all
//     backups but the newest go then.
//   - The time of a backup is in its name, so a restart or a copy of the directory changes nothing.
//
// Writer.Run is one goroutine, and starts no other.
package backups
