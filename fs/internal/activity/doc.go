// Package activity samples the calls of programs on one mount, by program and by directory, for
// 'lcfs top'.
//
// A Monitor counts nothing until a viewer asks for a sample. The sample then runs for two seconds,
// and all viewers share it. It includes the calls that still wait at its end, however old they are.
// The Monitor keeps the result for some seconds, and no history.
//
// A viewer asks with two short queries (package fusefs), and sleeps between them. So it keeps no
// mount busy. The kernel says who asks, which lets every user of a mount see their own programs.
// Only the mount's top answers these queries, so a container with one directory learns nothing.
//
// # Failure cases
//
//   - More threads or directories are active than the tables hold. The calls of further threads
//     count in one row for each user. Further directories get no row.
//   - A program lives for a millisecond. Its first call of the sample reads its name, before the
//     answer. Programs that have ended share one row for each name and user.
//   - A program is inside execve(2), or a page fault. The kernel then holds locks that /proc needs
//     for stat and cmdline, so the Monitor reads only status.
//   - /proc hides the program, or the kernel has sent the request by itself. The row has no name.
//   - The process is replaced, or the viewer comes late. The sample is gone, and the viewer asks
//     for another one.
//   - The viewer dies. Its sample ends by itself.
//
// # Goroutines and locks
//
// A timer ends each sample. Monitor.mu guards the tables, and is never held while /proc is read or
// the Source is called.
package activity
