// Package wait lets a goroutine sleep until its context ends or until the next tick, and wake
// another without blocking. It has no lasting goroutines, and holds no lock while it waits.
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
