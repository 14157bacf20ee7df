package replicas

import (
	"slices"
	"sync/atomic"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	holdEvery = 2 * time.Second // between two scans of the held chunks
	holdShare = 50              // a scan is followed by a pause of at least so many times its duration
	// freedAfter is more than the time that chunkservers need to erase replicas and report their
	// free space.
	freedAfter = 4 * time.Second
)

// Held sums up the chunks that exist only for backups.
type Held struct{ Chunks, Bytes int64 }

// holdReleaser ends the holds of backups that are too old or take room that programs need, and
// releases the chunks that no backup needs.
type holdReleaser struct {
	m    *Manager
	due  chan struct{}
	held atomic.Pointer[Held] // as of the last scan

	// Only run uses these.
	released time.Time    // when a chunk was last released
	offsite  state.Backup // the last row of an offsite run
	renewed  time.Time    // when that row was first seen, by Term.RunningClock
}

func newHoldReleaser(m *Manager) *holdReleaser {
	h := &holdReleaser{m: m, due: make(chan struct{}, 1)}
	h.held.Store(&Held{})
	return h
}

// Held returns the chunks that exist only for backups, as of the last scan.
func (m *Manager) Held() Held { return *m.holds.held.Load() }

// BackupsChanged makes the leader look at the held chunks at once.
func (m *Manager) BackupsChanged() { wait.Wake(m.holds.due) }

// holdsChunksForBackups reports whether some chunk exists only for backups.
func (m *Manager) holdsChunksForBackups() (yes bool) {
	m.term.View(func(v *state.View) { yes = len(v.ChunksInClass(state.ClassHeld, 0, 1)) > 0 })
	return yes
}

// run works until the term ends.
func (h *holdReleaser) run() {
	for pause := holdEvery; ; {
		select {
		case <-h.m.term.Done():
			return
		case <-h.due:
		case <-h.m.term.Loops().After(pause):
		}
		began := time.Now()
		if err := h.runRound(); err != nil && !h.m.term.Over() {
			h.m.log.Warn("chunks stay held for backups", "err", err)
		}
		took := time.Since(began)
		h.m.term.Sleep(min(lookShare*took, holdEvery)) // each refused chunk sends a signal
		pause = max(holdEvery, holdShare*took)
	}
}

func (h *holdReleaser) runRound() error {
	var backups []state.Backup
	var limit time.Duration
	h.m.term.View(func(v *state.View) {
		backups, limit = v.Backups(), v.TimeSetting(clustersetting.BackupHold)
	})
	for _, b := range backups {
		if h.isOverdue(&b, limit) {
			if err := h.endHold(&state.EndBackup{Number: b.Number}); err != nil {
				return err
			}
		}
	}
	oldest, err := h.releaseUnneededChunks()
	if err != nil || oldest == nil || !h.lacksRoom() {
		return err
	}
	if oldest.Offsite { // the run keeps its lock, and scans again
		h.m.log.Warn("disks run full: deleted data is no longer kept for the running offsite copy")
		err = h.endHold(&state.HoldOffsite{Number: oldest.Number, Below: state.NoChunks})
	} else {
		h.m.log.Warn("disks run full: files that have moved since a backup of the masters are no longer kept for it",
			"backup", time.Unix(0, oldest.Began))
		err = h.endHold(&state.EndBackup{Number: oldest.Number})
	}
	if err == nil {
		wait.Wake(h.due)
	}
	return err
}

// isOverdue reports whether a hold has had its time. The lease of an offsite run counts from when
// this leader saw its renewal, because the masters' clocks differ and jump.
func (h *holdReleaser) isOverdue(b *state.Backup, limit time.Duration) bool {
	if !b.Offsite {
		return !b.Lapsed && time.Since(time.Unix(0, b.Began)) > limit
	}
	now := h.m.term.RunningClock()
	if h.offsite != *b {
		h.offsite, h.renewed = *b, now
	}
	return now.Sub(h.renewed) > state.OffsiteLease
}

func (h *holdReleaser) endHold(cmd state.Command) error {
	if _, err := h.m.term.Propose(cmd); lcfs.KindOf(err) != lcfs.NotFound {
		return err
	}
	return nil // a newer backup has replaced it
}

// lacksRoom reports whether the held chunks should make room, although the last released ones have
// had their effect: programs or repairs wait, or disks are nearly full and a new chunk would fit.
func (h *holdReleaser) lacksRoom() bool {
	m, freed, now := h.m, h.released.Add(freedAfter), time.Now()
	demand := &m.compactor.demand
	return demand.wasRefusedRecently(now) && demand.lastRefusal().After(freed) ||
		m.Backlog().Waits[Room] > 0 && now.After(freed.Add(2*idlePause)) ||
		m.Held().Bytes >= lcfs.MaxChunkSize && now.After(freed) && m.LowOnSpace()
}

// releaseUnneededChunks scans the held chunks, releases those that no backup needs, and counts the
// others. It returns the oldest backup that needs one, or nil. An offsite run counts as the oldest,
// because it can scan again.
func (h *holdReleaser) releaseUnneededChunks() (oldest *state.Backup, err error) {
	held, scan := &Held{}, chunkScan{lists: []chunkList{listOfClass(byDead, state.ClassHeld)}}
	for !scan.isOver() && !h.m.term.Over() {
		var page []state.Chunk
		var holds state.Holds
		h.m.term.View(func(v *state.View) {
			page, _ = scan.nextPage(v, term.PageSize)
			holds = v.Holds()
		})
		var spare []lcfs.ChunkID
		settings := h.m.term.Cluster().Settings
		for i := range page {
			c := &page[i]
			if !holds.Keeps(c) || c.Wanted(settings) > int(settings.Replicas) { // the state then lowers its number
				spare = append(spare, c.ID)
				continue
			}
			held.Chunks, held.Bytes = held.Chunks+1, held.Bytes+int64(c.Length)
			b := &holds.Backups[slices.IndexFunc(holds.Backups, func(b state.Backup) bool { return b.Needs(c) })]
			if oldest == nil || b.Offsite || !oldest.Offsite && b.Number < oldest.Number {
				oldest = b
			}
		}
		if len(spare) > 0 {
			if _, err := h.m.term.Propose(&state.ReleaseChunks{Chunks: spare}); err != nil {
				return nil, err
			}
			h.released = time.Now()
			h.m.term.Wake()
		}
	}
	h.held.Store(held)
	return oldest, nil
}
