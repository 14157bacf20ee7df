// Package signals has programs that work in mounts while they get a harmless signal every 100 ms.
// No call may get EINTR, except a wait for a lock, and no change may happen twice.
//
// Each mount has two programs in one shared directory: one whose handler has SA_RESTART, and one
// whose handler lacks it. A program is a child of the test, runs as an ordinary user, and repeats
// one round of calls (program.go). It makes the system calls itself, because package os repeats a
// call after EINTR. It rests between two calls, so an outage may meet any of them.
//
// A change that happens twice makes a call fail, leaves a name in the directory, or repeats a
// numbered line in the log to which all programs append. Group.Stop looks for the last two.
//
// A package that uses Start calls Main in its TestMain. Receive gives the signals to any other
// process.
package signals
