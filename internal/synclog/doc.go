// Package synclog is the sync log of a local volume: a file in the master's directory that takes
// small synced writes with one write to the disk. The mount commits these bytes later, with many
// others (a checkpoint). After a crash, the next mount replays the log.
//
// The master and the mount run in one process and share a Log. The mount that has claimed the Log
// is its owner. The owner adds entries, which become sealed records; this package has no key, and
// knows no file of the volume. Package filedata says when a file may have entries.
//
// # The rule
//
// While the log has records that count, the masters' state lacks confirmed writes. So only the
// owner may see that state. Every other use of it needs a Hold: the stream of any other session, a
// snapshot, a backup and an offsite run. A Hold has the owner make a checkpoint, and keeps the log
// empty until its release. Meanwhile, each fsync makes a commit, as in a cluster.
//
// So no other mount can change a file that has records. The records therefore outlive the owner's
// session and its process, and a replay finds no newer bytes of another mount.
//
// # The file
//
// The file is a ring of sectors (ring.go). Each sector has a checksum, the number of its record,
// and the floor: the number of the oldest record that counts. A checkpoint ends with a record that
// raises the floor. Records are written one at a time, and entries that arrive meanwhile share the
// next record.
//
// The file exists from the first fsync that could have used it until the owner's end. It counts
// only while Config.Mark has marked the directory, and releases without a sync log refuse such a
// directory. A file takes records only from the process that has created it, and only until a write
// fails. Otherwise the next checkpoint removes the file. So no reader has to find the ring's end,
// and no record follows a torn one.
//
// # Failures
//
//	the power fails in a write      the record lacks sectors; its fsync has not returned
//	the power fails in a replay     the records still count, and the next mount replays them
//	a sector is damaged             the mount refuses, until a person accepts the loss
//	the marked file is missing      likewise
//	a write fails                   the fsync makes a commit
//	the disk is nearly full         a checkpoint, and then each fsync makes a commit (the guard)
//	a checkpoint fails              the records still count, and each Hold fails
//	the owner's process dies        its successor has the bytes in memory, and replays nothing
//	no mount replays the log        each Hold fails with the remedy
//
// A disk that forgets a whole confirmed write at the ring's end looks like a power cut before that
// write, as in the masters' log.
//
// # Goroutines and locks
//
// Run makes the checkpoints, and creates the file. Log.mu guards all fields. It is taken after the
// lock of a file in package filedata, and is not held while the disk works. The goroutine that has
// set Log.isBusy may use the disk.
package synclog
