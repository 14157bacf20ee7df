package snapshots

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	// tellEvery is more than the time that chunkservers need to erase replicas and report their new
	// free space.
	tellEvery = 3 * time.Second
	// eraseFor is the longest wait for erasing before another snapshot is dropped.
	eraseFor = 30 * time.Second
	// worthwhile is the least gain, in bytes, for which a snapshot is dropped: the space that one
	// new chunk needs.
	worthwhile = lcfs.MaxChunkSize
	// fullFor is how long the disk of this master's state must be full before a snapshot is
	// dropped. Another master with space may take the lead meanwhile, and freed space takes a
	// moment to become usable.
	fullFor = 5 * time.Second
)

// Room reports on the chunkservers' disk space.
type Room interface {
	// LowOnSpace reports whether the chunkservers are nearly full.
	LowOnSpace() bool
	// Erasing reports whether chunkservers still have replicas to erase.
	Erasing() bool
	// Pinned returns the bytes of garbage in chunks that scheduled snapshots keep from compaction.
	Pinned() int64
}

// Yielded counts the snapshots that were dropped early in this term because disks were full, with
// the time of the last one.
type Yielded struct {
	Count int
	Last  time.Time
}

// Yielded returns the count of snapshots that were dropped early.
func (k *Manager) Yielded() Yielded {
	if y := k.yielded.Load(); y != nil {
		return *y
	}
	return Yielded{}
}

// Yield is called when an allocation fails for lack of space. It arranges for the oldest scheduled
// snapshots to be dropped early, and reports whether space may become free soon.
func (k *Manager) Yield() bool {
	_, all := k.look()
	if !k.gain(all) && k.sinceFreed() > tellEvery {
		return false
	}
	k.refused.Store(true)
	return true
}

// sinceFreed returns the time since a snapshot was last freed, at most since the Manager was
// created.
func (k *Manager) sinceFreed() time.Duration {
	return time.Since(k.began) - time.Duration(k.freed.Load())
}

// gain reports whether enough space becomes free when the scheduled and the already dropped
// snapshots go. Bytes are charged to the newest snapshot that holds them, so bytes charged to a
// manual snapshot stay.
func (k *Manager) gain(all []state.Snapshot) bool {
	bytes, some := k.Room.Pinned(), false
	for _, s := range all {
		if s.Scheduled || s.Going {
			bytes, some = bytes+s.Bytes, true
		}
	}
	return some && bytes >= worthwhile
}

// makeRoom drops the oldest scheduled snapshot if space is low and none is about to become free
// anyway. That includes the masters' own disks, where the names that only snapshots hold take
// space.
func (k *Manager) makeRoom(now time.Time) error {
	refused, full := k.refused.Swap(false), k.Term.State.Full()
	if !refused && !full && !k.Room.LowOnSpace() {
		k.short = time.Time{}
		return nil
	}
	if k.short.IsZero() {
		k.short = now
	}
	_, all := k.look()
	if waited := now.Sub(k.short); !(full && waited >= fullFor) &&
		(!k.gain(all) || k.sinceFreed() < tellEvery || k.Room.Erasing() && waited < eraseFor) {
		return nil
	}
	var oldest *state.Snapshot
	for i := range all {
		if all[i].Going {
			return nil
		}
		if all[i].Scheduled && oldest == nil {
			oldest = &all[i]
		}
	}
	if oldest == nil {
		return nil
	}
	k.log.Warn("disks run full: a snapshot goes before its time", "name", oldest.Name)
	k.short = now
	k.yielded.Store(&Yielded{k.Yielded().Count + 1, now})
	return k.drop(*oldest)
}
