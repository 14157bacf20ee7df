// Package coding tests erasure coding as a user meets it: with real processes, kernel mounts and
// the commands of lcfs. The tests look at the chunkservers' disks themselves, and keep the expected
// content outside of lcfs. Packages master and sim test the finer cases, in one process.
//
// LCFS_TEST_SEED chooses the files, the servers and the moments. LCFS_TEST_MOMENTS sets the number
// of moments of each kind; scripts/soak coding tries many.
//
// TestMeasure measures space and speed, and runs only if LCFS_TEST_GIB gives the size of its files:
//
//	LCFS_TEST_GIB=20 scripts/test -v -timeout=2h -run=TestMeasure ./test/coding
package coding
