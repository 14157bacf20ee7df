// Package sites tests a cluster with a standby at a second site (docs/reference/second-site.md),
// with real processes and mounts behind lines with a delay.
//
//	zone office   a1, a2   each has a master and a chunkserver
//	              desk     has the creator's mount
//	zone home     b        has the standby and a chunkserver
//	              laptop   has an invited mount
//
// The servers of each site share a network namespace. Each mount has its own, with a line to each
// site, so a test decides which masters a mount reaches. Each machine has its own mount namespace
// and /run: otherwise the laptop would know that the desk's mount has died.
//
// A fire cuts the lines, and then kills the processes of the office. Their disks lose nothing.
//
// By default the tests run a few rounds, and only log their times. LCFS_TEST_FIRES sets the number
// of fires and of crashes. From 20 on, a time that misses its goal fails the test, so use a quiet
// machine:
//
//	LCFS_TEST_FIRES=20 scripts/test -v ./test/sites
package sites
