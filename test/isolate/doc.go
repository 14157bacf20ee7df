// Command isolate runs a test program in its own mount namespace. scripts/test gives it to
// 'go test -exec'.
//
//	isolate PROGRAM [ARGUMENT…]
//
// A new mount namespace copies every mount, and a copy keeps a filesystem alive after its unmount.
// Some tests make namespaces; under isolate, these copy no mount of another package. The namespace
// receives mounts and unmounts from outside and sends none, so a test that needs a shared mount
// makes its own. Without the right to make a namespace, the program runs in the caller's: a user
// namespace would take the privileges from fusermount3.
//
// The command adopts the program's orphans, such as servers, and ends after the last of them. It
// passes signals on to the program. Ten seconds after a signal or after the program's end, it
// kills the remaining processes, except the guards of test/harness, which clean up. The exit status
// is the program's, or 128 plus the number of the signal that killed the program.
//
// If LCFS_TEST_TIMES names a file, the command appends a line: the seconds of processor time of all
// these processes, the seconds on the clock, and the working directory.
package main
