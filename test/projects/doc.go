// Package projects tests projects as a user meets them: with real processes, kernel mounts and the
// commands of lcfs. The tests count the bytes and files that system calls accept, and compare that
// count with the quota and with the numbers that lcfs reports. They log times, and assert none.
//
// The tests share one cluster and run one after another: a forked process closes its copies of all
// open files, which would flush the files of another test. LCFS_TEST_SEED chooses the writes.
package projects
