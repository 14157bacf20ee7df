// Package disks counts what work costs the disks of chunkservers: bytes, and the jumps of a
// modelled rotating disk. Its tests are the rows of "Disks" in docs/internals/benchmarks.md. They
// need root and 5 GB of disk, and run only on request:
//
//	LCFS_TEST_DISKS=this scripts/test -v ./test/bench/disks
//	LCFS_TEST_DISKS=7ae0fbbb scripts/test -v ./test/bench/disks     # an earlier commit
//
// A row that misses its goal fails.
package disks
