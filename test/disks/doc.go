// Package disks tests real chunkservers whose disks an operator removes, swaps, fills, replaces and
// returns. A drive is a filesystem of its own: test/harness/lossfs on a tmpfs. A bay is a directory
// in a server's settings, at which a drive may be mounted (rig_test.go).
//
// cases_test.go has single cases. TestRandomChanges changes the drives of three servers under a
// writer, with power cuts (random_test.go). Some files want one replica, and the others two. The
// test checks these rules (checks_test.go):
//
//   - After each change, a new mount reads every synced file whose chunks all have an intact
//     replica on an attached drive. The cluster has the patience of cluster.Wait for that.
//   - The status names exactly the bays without a drive, and these directories stay empty.
//   - At the end all drives return, the replaced ones too. Every synced file can then be read.
//   - Each file on a drive is then a note of the server, a replica that the masters know, or part
//     of the quarantine that the status shows. Only a soak waits until the trash is empty.
//
// A drive is attached if it is mounted at a bay, and its server has started with it. A replica is
// intact if its data file begins with the committed bytes, by their root. The masters' rows and the
// file's epoch play no part. The test looks before the servers start, and again afterwards, so a
// server cannot excuse itself by erasing a replica or setting it aside. A file that was in
// quarantine before the start does not count. Nor does a replica that lacks its redo, until the
// end.
//
// LCFS_TEST_SEED chooses the changes, and LCFS_TEST_MOMENTS their number. scripts/soak disks makes
// more of them, and starts a new cluster for each seed.
package disks
