// Package diskstall finds a disk that stalls again and again, as a dying disk does while it repeats
// its attempts. Such a disk gives no error, and no single write takes long enough to count as a
// hang.
//
// A stall is a time of at least two seconds in which a write waits, and the device completes no
// request of any program. A Meter names its disk after three stalls that have taken 30 seconds of
// the last two minutes. The verdict ends when fewer than 10 seconds remain in that window.
//
// A Meter also measures how busy its disk is, so that the status can name a slow one.
//
// # Failure cases
//
//   - The disk is busy, with the work of lcfs or of other programs. Writes may wait for long, but
//     the kernel's counters of the device rise, so that is no stall.
//   - The filesystem has no device of its own in /proc/diskstats, as ZFS, btrfs and NFS. All
//     devices of the machine then count, and must be nearly idle. So a busy disk may hide a stall.
//   - /proc/diskstats cannot be read. Only the end of a long write then shows progress.
//   - The disk hangs once, or spins up. That is one stall, however long it takes.
//   - The process is stopped, or gets no processor. A late check counts for at most two steps.
//   - Nothing writes to the disk. Its stalls then delay no program, and nothing finds them.
//   - The process restarts. The Meter begins anew, as the disk may be another one.
//
// # Goroutines and locks
//
// A timer runs only while writes wait, so an idle process sleeps. Meter.mu is never held while the
// counters are read.
package diskstall
