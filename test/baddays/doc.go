// Package baddays runs a table of bad days on real clusters (table_test.go). A part of the cluster
// dies, hangs or fills up; then it comes back, or is replaced. A server may come back at another
// address, which the status must then show. A part may also be empty at its start, because its
// drive is not mounted (empty_test.go).
//
// Each cell has a new cluster with three masters, and four chunkservers in two zones. Each disk is
// an ext4 image (drive_test.go). Programs of an ordinary user work in two mounts, and a watcher of
// 'lcfs notify' runs. Four of the programs get a signal every 100 ms (test/harness/signals). A cell
// checks these rules (day_test.go):
//
//  1. The programs see only a pause: no call gets EINTR, and no change happens twice.
//  2. The status names the part, and one message comes.
//  3. The remedy in the status works.
//  4. HEALTHY returns, a second message comes, and the disks hold just the wanted replicas.
//  5. The cluster then survives the loss of a machine, or of a zone if one was in trouble.
//
// TestSlowDays has the cells in which a disk stalls again and again (slow_test.go).
//
// TestQuietDays checks that an upgrade and reboots send no message.
//
// A run gives up on a destination that hangs only after half an hour, and the status is silent
// until then. So that cell builds an lcfs that gives up after seconds (silence_test.go). Package
// offsite tests the real limits, and a hang at each call, in virtual time.
//
// LCFS_TEST_SEED chooses the machine of rule 5. scripts/soak baddays runs the table.
package baddays
