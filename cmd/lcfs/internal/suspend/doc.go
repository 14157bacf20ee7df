// Package suspend pauses the programs that use mounts, so that the machine can go to sleep. It also
// has the mounts send their changes, which another machine's work could undo during the sleep.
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
// The kernel reports a stop to the mount as it reports a signal, and repeats a wait for a lock
// later. The mount tells the pause from other signals by the debugger's name, which begins with
// "lcfs". A call that waits for unreachable servers then fails with EINTR.
//
// Two things can still keep the machine awake. The pause ends no wait for a page that unreachable
// servers have, nor for a change that may still take effect; Pause just names such a program. And a
// program may begin its first call just before the kernel freezes it.
//
// Flush asks all mounts at once, each through a helper process (flush.go). Only a process can take
// on the ids of a mount's user, and only a kill ends its wait for unreachable servers. Flush then
// waits for the helper's end, because the kernel could not freeze it. Lost changes stay unreported,
// so their programs still get the errors. A mount that no path leads to is not flushed. Last, each
// mount returns its leases and rests if it can, so that no other machine waits for this one.
//
// One goroutine searches, and another stops threads. The second is bound to its own thread, which
// is the debugger. Both last as long as the process. Flush has a goroutine for each mount, which
// outlasts the call only if the mount's process stands still.
package suspend
