package daemon

import "slices"

// life is the state machine of a process's mounts and of the process's own end. It only decides,
// and never waits. The server reports each event under its lock, and acts on the result. TestLife
// tries every order of events, including those of the previous and the next process.
//
//	asked        came        gone            flushed
//	  └─► coming ──► shown ──► flushing ──────► over
//	        └────────── failed ──────────────────▲
//
// A mount is one kernel mount of the volume, not a place. The next mount at the same place may come
// while the previous one is still being flushed, so each mount has its own number.
//
// The process ends when its last mount is over, from whatever phase, or when it is told to stop.
// From then on it accepts no mount: a refused command waits until the data directory is free, and
// starts the next process. The decision is final, because the cluster may already be stopping.
// Races and failures:
//
//   - The last mount ends while the next one is requested. If the request comes first, the process
//     lives on; otherwise it answers that it is ending.
//   - The process ends after a command has found its socket, or during the request. The command
//     treats no answer like "ending".
//   - The process is told to stop while a mount is coming. That mount is removed as soon as it is
//     there.
//   - The process is told to stop twice, or while it is ending anyway. The second time changes
//     nothing.
//   - The process dies. Its successor has a new life, in which all mounts that go on are shown.
//   - The process dies with its holder. The kernel unlocks the data directory, and the mounts
//     return errors. The next process removes the dead mount at its own mount point.
type life struct {
	mounts map[int]phase // the mounts that are not over, by number
	last   int
	ending bool // no more mounts are accepted
}

type phase string

const (
	coming   phase = "coming"   // being mounted
	shown    phase = "shown"    // programs can use it
	flushing phase = "flushing" // the kernel has released it; written data is being made durable
)

// acceptMount accepts one more mount and returns its number. It returns false if the process is
// ending.
func (l *life) acceptMount() (int, bool) {
	if l.ending {
		return 0, false
	}
	if l.mounts == nil {
		l.mounts = map[int]phase{}
	}
	l.last++
	l.mounts[l.last] = coming
	return l.last, true
}

// noteShown records that the kernel shows the mount. It returns false if the mount must be removed
// at once.
func (l *life) noteShown(n int) (stays bool) {
	l.mounts[n] = shown
	return !l.ending
}

// noteReleased records that the kernel has released the mount, for any reason.
func (l *life) noteReleased(n int) { l.mounts[n] = flushing }

// noteFinished records that the mount is finished: it has been flushed, or was never shown.
func (l *life) noteFinished(n int) {
	delete(l.mounts, n)
	l.ending = l.ending || len(l.mounts) == 0
}

// stop refuses further mounts, and lists the mounts that must be removed now.
func (l *life) stop() (away []int) {
	l.ending = true
	for n, p := range l.mounts {
		if p == shown {
			away = append(away, n)
		}
	}
	slices.Sort(away)
	return away
}

// canEnd reports whether the process can end.
func (l *life) canEnd() bool { return l.ending && len(l.mounts) == 0 }
