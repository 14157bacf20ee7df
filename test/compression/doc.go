// Package compression tests compression as a user meets it: with real processes, kernel mounts and
// the commands of lcfs.
//
// A volume keeps the mark of a rule that has been on, so each test has its own cluster. The tests
// run one after another: a forked process closes its copies of all open files, which would flush
// the files of another test. LCFS_TEST_SEED chooses the content.
package compression
