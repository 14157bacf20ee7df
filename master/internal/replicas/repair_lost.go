package replicas

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Fileless counts the chunks that cannot be read, and in which no present file has bytes. A restore
// of the masters leaves such chunks: it brings back snapshots that have expired since the backup.
type Fileless struct {
	Kept    int64 // snapshots have bytes in them
	Damaged int64 // of Kept: no server has an intact replica, not even a dead one

	kept map[lcfs.ChunkID]bool        // at most maxShort of Kept
	held [lcfs.MaxReplicas + 1]uint64 // they exist only for backups; by Chunk.Wanted
}

// SubtractHeld takes the chunks that exist only for backups out of a tally, and returns their
// number. The volume is whole without them.
func (f *Fileless) SubtractHeld(t *state.Tally) (sum uint64) {
	for wanted, n := range f.held {
		n = min(n, t.ByWanted[wanted][0])
		t.ByWanted[wanted][0] -= n
		sum += n
	}
	t.Chunks[0] -= sum
	return sum
}

// addIfFileless adds a closed chunk that cannot be read, unless a file has bytes in it.
func (f *Fileless) addIfFileless(c *state.Chunk, wanted int, damaged bool) {
	switch {
	case c.Live > 0:
		return
	case c.IsHeld():
		f.held[wanted]++
	default:
		if f.Kept++; f.kept == nil {
			f.kept = map[lcfs.ChunkID]bool{}
		}
		if len(f.kept) < maxShort {
			f.kept[c.ID] = true
		}
	}
	if damaged {
		f.Damaged++
	}
}

// canRead reports whether the intact replicas on live servers give a chunk.
func (s *survey) canRead(c *state.Chunk) bool {
	return c.Margin(func(p *state.Replica) bool { return p.Has() && s.alive[p.Server] }) >= 0
}

// isBeyondMending reports whether all live servers have told what they have of a chunk, and all its
// replicas together would be too few even if they were intact.
func (s *survey) isBeyondMending(c *state.Chunk) bool {
	if s.unsettled != "" || c.Margin(func(p *state.Replica) bool { return p.State != state.ReplicaErasing }) >= 0 {
		return false
	}
	for _, stream := range s.streams {
		if stream.HasStray(c.ID) {
			return false
		}
	}
	return true
}

// MayMendLostChunks reports whether repair has yet to try some chunks that cannot be read.
func (m *Manager) MayMendLostChunks() (may bool) {
	b := m.Backlog()
	m.term.View(func(v *state.View) { may = v.Counters().Chunks[0] > b.unreadable })
	return may || b.Waits[Compare] > 0
}

// lostChunkSearch finds the snapshots that have bytes in the chunks of Fileless.Kept.
type lostChunkSearch struct {
	m     *Manager
	due   chan struct{}                   // signals the end of a scan that has found such chunks
	found atomic.Pointer[map[uint64]bool] // the numbers of the snapshots; nil: not known
}

// run searches whenever the chunks have changed, until the term ends. A new snapshot never gets
// such a chunk, since no file has it.
func (k *lostChunkSearch) run() {
	var searched map[lcfs.ChunkID]bool
	for {
		select {
		case <-k.m.term.Done():
			return
		case <-k.due:
		}
		if chunks := k.m.Backlog().Fileless.kept; !maps.Equal(chunks, searched) {
			began := time.Now()
			searched = chunks
			k.found.Store(new(k.m.findSnapshotsUsing(chunks)))
			k.m.term.Sleep(lookShare * time.Since(began))
		}
	}
}

// findSnapshotsUsing returns the numbers of the snapshots that have bytes in some chunks without
// files.
func (m *Manager) findSnapshotsUsing(chunks map[lcfs.ChunkID]bool) map[uint64]bool {
	found := map[uint64]bool{}
	var snapshots []state.Snapshot
	m.term.View(func(v *state.View) { snapshots = v.Snapshots() })
	// The rows of a dropped snapshot pass to older ones, so the search goes the same way.
	for _, s := range slices.Backward(snapshots) {
		for from, more := []byte(nil), len(chunks) > 0; more && !m.term.Over(); more = from != nil {
			m.term.View(func(v *state.View) { from = v.FindKeepingSnapshots(s.Number, chunks, from, found) })
		}
	}
	return found
}

// DamagedSnapshots returns the names of the snapshots that have bytes in the chunks of
// Fileless.Kept, as far as they are known.
func (m *Manager) DamagedSnapshots() []string {
	if found := m.lostSearch.found.Load(); found != nil {
		return m.snapshotNames(*found)
	}
	return nil
}

func (m *Manager) snapshotNames(numbers map[uint64]bool) (names []string) {
	m.term.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if numbers[s.Number] && !s.Going {
				names = append(names, v.QualifiedName(s))
			}
		}
	})
	return names
}

// CommandToDelete returns the command that deletes snapshots, for a shell.
func CommandToDelete(snapshots []string) string {
	const purge = "lcfs snapshot schedule recent=0; lcfs snapshot schedule recent=60"
	// A recent snapshot may expire before the command runs.
	others := slices.DeleteFunc(slices.Clone(snapshots),
		func(name string) bool { return strings.HasPrefix(name, lcfs.RecentPrefix) })
	switch {
	case len(others) == len(snapshots):
	case len(others) == 0:
		return purge
	default:
		return purge + "; " + CommandToDelete(others)
	}
	words := []string{"lcfs snapshot delete"}
	if slices.ContainsFunc(snapshots, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		words = append(words, "--")
	}
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-+:,@/"
	for _, name := range snapshots {
		if strings.Trim(name, plain) != "" {
			name = "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
		}
		words = append(words, name)
	}
	return strings.Join(words, " ")
}
