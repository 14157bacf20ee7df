// Package wait lets a goroutine sleep until its context ends or until the next tick, and wake
// another without blocking. It has no lasting goroutines, and holds no lock while it waits.
//
// # Rests
//
// An idle process must let the processor and the disks sleep. So a loop that looks for work takes
// its pauses from Loops, which it finds in its context. Once the part has been idle for a while,
// the pauses of all its loops last until the next RestBeat. So a deadline is at most a minute late,
// also after the machine has slept, and a loop needs no code to know its next one.
//
// The part calls Loops.Wake where work comes in. Each loop whose pause has run out then makes its
// round at once. A loop whose round would wake the part, or write to a disk, skips it while
// Loops.IsResting. A pause within a piece of work uses the function Sleep.
//
// # Stalls
//
// A process may stand still at any moment: its virtual machine is paused, it swaps, or it gets
// SIGSTOP. Afterwards the timers of package time fire before the process has seen the answers that
// they wait for. So a watchdog whose verdict lasts uses a Stopwatch, or one of AfterFunc, After and
// WithTimeout, which count only the time in which the process runs. Package time remains right for
// a timeout that only causes another try, and for every lease or credential: these end for the
// peer during a stall, too.
package wait
