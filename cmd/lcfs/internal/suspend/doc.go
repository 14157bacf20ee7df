// Package suspend pauses the programs that use mounts, so that the machine can go to sleep.
//
// Before it sleeps, the kernel freezes all processes at once. It cannot freeze a thread that waits
// for a FUSE answer, and a frozen worker gives none, so the machine stays awake. Pause therefore
// stops those threads earlier, each as soon as its system call has returned.
//
// Pause stops threads as a debugger does (ptrace). Their shells notice nothing, no signal is lost,
// and the kernel lets them go on when this process ends in any way. Pause finds the threads in
// /proc, so it needs nothing of the workers, whatever their user or release. It leaves idle
// programs alone, because the way to the sleep may need them. It never stops the services for which
// the sleep waits, the servers, or a FUSE filesystem's process and its children (search.go).
//
// To the mount, a stop is a signal, as is the kernel's own attempt to freeze. So the kernel repeats
// a wait for a lock later, and a call that waits for unreachable servers fails with EINTR.
//
// Two things can still keep the machine awake. No signal ends a wait for a page that unreachable
// servers have, so Pause just names that program. And a program may begin its first call just
// before the kernel freezes it.
//
// One goroutine searches, and another stops threads. The second is bound to its own thread, which
// is the debugger. Both last as long as the process.
package suspend
