package snapshots

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const (
	// tellEvery is more than chunkservers need to erase what they are told to, and to say how much
	// room there is then.
	tellEvery = 3 * time.Second
	// eraseFor is how long that may take at most before another snapshot goes.
	eraseFor = 30 * time.Second
	// worthwhile is how many bytes there have to be to win: a chunk that nobody can open for lack
	// of room needs so many.
	worthwhile = lcfs.MaxChunkSize
	// fullFor is how long the disk of this master's state has had no room before a snapshot goes.
	// Another master may have some, and comes to lead; and it takes a moment to use what is free
	// again.
	fullFor = 5 * time.Second
)

// Room is where files' bytes are.
type Room interface {
	// Short reports whether chunkservers run full.
	LowOnSpace() bool
	// Erasing reports whether some are still to erase what nobody needs.
	Erasing() bool
	// Pinned returns how many bytes of no use lie in chunks that are not emptied because of
	// snapshots that go by themselves.
	Pinned() int64
}

// Yielded says how many snapshots have gone before their time in this term, as disks were full, and
// when the last one did.
type Yielded struct {
	Count int
	Last  time.Time
}

// Yielded returns what has had to go.
func (k *Manager) Yielded() Yielded {
	if y := k.yielded.Load(); y != nil {
		return *y
	}
	return Yielded{}
}

// Yield is called when there is no room for something. It has the oldest snapshots go that would go
// by themselves one day, and reports whether there will be room soon, perhaps.
func (k *Manager) Yield() bool {
	_, all := k.look()
	if !k.gain(all) && k.sinceFreed() > tellEvery {
		return false
	}
	k.refused.Store(true)
	return true
}

// sinceFreed is not more than this leader knows.
func (k *Manager) sinceFreed() time.Duration {
	return time.Since(k.began) - time.Duration(k.freed.Load())
}

// gain reports whether much becomes free when snapshots go that go by themselves, or is about to.
// The newest that has something is charged for it, so what one that stays is charged for stays.
func (k *Manager) gain(all []state.Snapshot) bool {
	bytes, some := k.Room.Pinned(), false
	for _, s := range all {
		if s.Scheduled || s.Going {
			bytes, some = bytes+s.Bytes, true
		}
	}
	return some && bytes >= worthwhile
}

// makeRoom drops the oldest snapshot that was taken by itself if room runs short, and nothing is
// about to become free anyway. Names that only snapshots have take room on the masters' own disks.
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
