// Package power cuts the power of whole clusters while programs work in a mount, and checks that
// all durable data survives.
//
// Unmodified servers keep their data directories on test/harness/lossfs. The power fails after a
// number of disk changes that the seed chooses: the test kills all processes with SIGKILL, and the
// disk loses all or part of the unsynced changes. The test then restarts the processes and compares
// the mount's content with the programs' models, which are in the test's memory
// (test/harness/workload).
//
// Other tests kill single processes at fault points (pkg/fault). They cover each point of masters,
// chunkservers and mounts; TestAllPoints checks their list against the sources.
//
// Further tests keep the data on ext4 or xfs, in an image file on test/harness/lossfs. The kernel
// replays the journal when it mounts the image again.
//
// The tests in synclog_test.go and synclog_databases_test.go are for the sync log of a local
// volume. Their programs are synced writers with a model, or SQLite and PostgreSQL. These tests
// fail if the mount does not use the log. LCFS_TEST_SNAPSHOTS sets the number of recent snapshots
// from which the databases must start.
//
// LCFS_TEST_SEED chooses the moments, and whether compression is off, on, or changes all the time
// (compression.go). LCFS_TEST_MOMENTS sets the number of moments. scripts/soak power runs the tests
// for longer.
package power
