// Package heal tests that a real cluster loses no data and repairs itself. The tests kill
// chunkservers while programs write and read, and damage the files on the chunkservers' disks in
// every way. They keep the expected content outside of lcfs. Package master tests the finer cases,
// in one process. CheckedCluster, the cluster with its expected files, also serves package coding.
//
// LCFS_TEST_SEED chooses the moments, the servers and the damage. LCFS_TEST_MOMENTS sets the number
// of moments, and LCFS_TEST_SIZE the size of the large files in MiB. scripts/soak faults and
// scripts/soak damage run the tests for longer.
package heal
