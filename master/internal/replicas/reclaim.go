package replicas

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	reclaimNews  = 500 * time.Millisecond // between two progress reports
	reclaimShare = 20                     // a chunk needs so large a share of garbage: a twentieth
	reclaimGrace = 20 * time.Second       // for mounts that still read the old place of bytes
	backupLate   = 30 * time.Second       // for the next master's new backup
)

// reclaimRun is one run of Reclaim.
type reclaimRun struct {
	m   *Manager
	ctx context.Context

	mu     sync.Mutex
	report status.Reclaim
}

// Reclaim frees the garbage that no snapshot keeps, whether or not that pays, and sends the
// progress. Its last report says what holds the rest. Kind Busy: another run is under way.
func (m *Manager) Reclaim(ctx context.Context, send func(r status.Reclaim, done bool) error) error {
	const op = "compact"
	if !m.reclaiming.CompareAndSwap(false, true) {
		return lcfs.Errorf(op, lcfs.Busy, "another 'lcfs compact' is running").WithRemedy("wait until it has ended")
	}
	defer m.reclaiming.Store(false)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r, done := &reclaimRun{m: m, ctx: ctx}, make(chan struct{})
	go func() {
		r.run()
		close(done)
	}()
	tick := time.NewTicker(reclaimNews)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			var now status.Reclaim
			r.update(func(report *status.Reclaim) { now = *report })
			if err := send(now, false); err != nil {
				cancel()
				<-done
				return err
			}
		case <-done:
			if m.term.Over() {
				return lcfs.Errorf(op, lcfs.Unavailable, "another master leads now")
			}
			return cmp.Or(ctx.Err(), send(r.report, true))
		}
	}
}

func (r *reclaimRun) update(change func(*status.Reclaim)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.report)
}

func (r *reclaimRun) beginStep(step string) {
	r.update(func(report *status.Reclaim) { report.Step = step })
}

func (r *reclaimRun) run() {
	r.beginStep(status.ReclaimSearching)
	r.m.awaitDeletions(r.ctx)
	before := r.m.countStored()
	chunks, rest := r.chooseChunks()
	rest.Unmoved, rest.WhyUnmoved = r.moveChunks(chunks)
	r.eraseChunks()
	after := r.m.addQuarantine(r.m.countStored())
	rest.Backups, rest.Unerased = after.Backups, after.Erasing
	rest.Snapshots = max(0, after.Garbage-rest.Scattered-rest.Unmoved)
	rest.Scattered = min(rest.Scattered, after.Garbage)
	r.update(func(report *status.Reclaim) {
		report.Step, report.Rest, report.Stored = "", rest, after
		report.Freed = max(0, before.Unused()-after.Unused())
	})
}

// chooseChunks returns the chunks to empty, by volume, and counts the garbage that is too
// scattered. It closes the open ones.
func (r *reclaimRun) chooseChunks() (chunks []state.Chunk, rest status.ReclaimRest) {
	m := r.m
	var snapshots []state.Snapshot
	m.term.View(func(v *state.View) { snapshots = v.Snapshots() })
	m.eachChunk(func(c *state.Chunk) {
		_, _, garbage := splitChunk(c)
		switch {
		case c.State == state.ChunkDoomed || c.IsHeld() || garbage == 0:
		case r.ctx.Err() != nil || m.isInSnapshot(c, snapshots):
		case !hasGarbageToReclaim(c) || !hasGarbageToReclaim(m.withOverhead(c)):
			rest.Scattered += garbage
		default:
			chunks = append(chunks, *c)
		}
	})
	for _, c := range chunks {
		if c.State != state.ChunkOpen {
			continue
		}
		if _, err := m.term.Propose(&state.CloseChunk{Chunk: c.ID}); err != nil {
			m.log.Warn("chunk with garbage not closed", "chunk", c.ID, "err", err)
		}
	}
	slices.SortStableFunc(chunks, func(a, b state.Chunk) int { return cmp.Compare(a.Volume, b.Volume) })
	return chunks, rest
}

// hasGarbageToReclaim reports whether a chunk's garbage is worth a move that the operator asks for.
// Moved shards are whole replicas for a while, so they need as much garbage as ever.
func hasGarbageToReclaim(c *state.Chunk) bool {
	if c.Coded() {
		return isWorthCompacting(c, false)
	}
	return c.Dead() > int64(c.Length)/reclaimShare
}

// isInSnapshot reports whether a snapshot would keep a chunk after its live bytes have moved. If
// any has these bytes, the newest one has. The first few windows tell that: a chunk has the bytes
// of one class, and older files have lower inode numbers.
func (m *Manager) isInSnapshot(c *state.Chunk, snapshots []state.Snapshot) (yes bool) {
	const sample = 8
	var newest state.Snapshot
	for _, s := range snapshots {
		if s.Scope.Includes(c.Volume) && !s.Going {
			newest = s
		}
	}
	if c.Kept > 0 || newest.Number == 0 {
		return c.Kept > 0
	}
	isOlder := c.State == state.ChunkClosed && c.Changed <= newest.Taken
	m.term.View(func(v *state.View) {
		past, exists := v.At(newest.Number)
		if !exists || !v.IsIndexed() { // in doubt, the chunk stays
			yes = true
			return
		}
		hasWindow := func(w state.Window) bool {
			extents, _ := past.Extents(w.Ino, w.Index, 0)
			return slices.ContainsFunc(extents, func(e meta.Extent) bool { return e.Chunk == c.ID })
		}
		yes = slices.ContainsFunc(v.WindowsUsingChunk(c.ID, state.Window{}, sample),
			func(w state.Window) bool {
				file, _ := v.Inode(w.Ino)
				return !v.Rules(file.Project()).NoSnapshots && (isOlder || hasWindow(w))
			})
	})
	return yes
}

// moveChunks has the mounts empty the chunks. It returns the garbage in those that they have not
// emptied, and the first reason.
func (r *reclaimRun) moveChunks(chunks []state.Chunk) (unmoved int64, why string) {
	var total int64
	for _, c := range chunks {
		total += c.Live
	}
	r.update(func(report *status.Reclaim) { report.ToMove = total })
	hindrances := map[lcfs.VolumeNumber]string{}
	for len(chunks) > 0 && r.ctx.Err() == nil {
		var batch []lcfs.ChunkID
		var live int64
		volume := chunks[0].Volume
		hasRoom := func() bool { return live < mergeBytes && len(batch) < mergeAtOnce }
		for ; len(chunks) > 0 && chunks[0].Volume == volume && hasRoom(); chunks = chunks[1:] {
			batch, live = append(batch, chunks[0].ID), live+chunks[0].Live
		}
		hindrance := hindrances[volume]
		if hindrance == "" && live > 0 {
			hindrance = r.moveBatch(volume, batch, live)
		}
		if hindrance != status.UnmovedByMount { // other files may do better
			hindrances[volume] = hindrance
		}
		left, garbage := r.m.sumUnemptied(batch)
		unmoved += garbage
		if left > 0 {
			why = cmp.Or(why, hindrance, status.UnmovedByMount)
		}
		r.update(func(report *status.Reclaim) { report.Moved += max(0, live-left) })
	}
	return unmoved, why
}

// moveBatch returns the reason if the chunks may not be empty. The move must not make the cluster
// drop a snapshot or the hold of a backup.
func (r *reclaimRun) moveBatch(volume lcfs.VolumeNumber, chunks []lcfs.ChunkID, live int64) (hindrance string) {
	m := r.m
	lacksRoom := func() bool { return m.RoomAboveSpare() < live+lcfs.MaxChunkSize }
	if !m.mounts.WithWriters()[volume] {
		return status.UnmovedNoMount
	}
	if !m.countRoom(wantedSpareBytes).givesAllReplicas() {
		return status.UnmovedOutage
	}
	if lacksRoom() {
		r.eraseChunks()
	}
	if lacksRoom() {
		return status.UnmovedNoRoom
	}
	r.beginStep(status.ReclaimMoving)
	if !m.compactor.emptyChunks(chunks, m.mounts.Compact, func() bool { return r.ctx.Err() != nil }) {
		return status.UnmovedByMount
	}
	return ""
}

// sumUnemptied sums up the chunks that still have live bytes.
func (m *Manager) sumUnemptied(chunks []lcfs.ChunkID) (live, garbage int64) {
	m.term.View(func(v *state.View) {
		for _, id := range chunks {
			if c, _ := v.Chunk(id); c.Live > 0 {
				_, _, dead := splitChunk(&c)
				live, garbage = live+c.Live, garbage+dead
			}
		}
	})
	return live, garbage
}

func (r *reclaimRun) eraseChunks() {
	r.renewBackups()
	r.beginStep(status.ReclaimErasing)
	r.m.awaitErasures(r.ctx, reclaimGrace)
}

// renewBackups has the masters write their next automatic backups early, if the last ones hold
// chunks. The holds of the last ones end as ever: once the new ones are saved.
func (r *reclaimRun) renewBackups() {
	m := r.m
	var automatic []state.Backup
	m.term.View(func(v *state.View) {
		if v.TimeSetting(clustersetting.BackupEvery) > 0 {
			automatic = slices.DeleteFunc(v.Backups(), func(b state.Backup) bool { return !b.Automatic })
		}
	})
	holding := map[uint64]bool{}
	m.eachChunkOf(listOfClass(byDead, state.ClassHeld), func(c *state.Chunk) {
		for _, b := range automatic {
			if b.Needs(c) {
				holding[b.Number] = true
			}
		}
	})
	if len(holding) == 0 || r.ctx.Err() != nil {
		return
	}
	r.beginStep(status.ReclaimBackingUp)
	if _, err := m.term.Propose(state.AskForBackups(m.term.Now())); err != nil {
		m.log.Warn("the masters are not asked for new backups", "err", err)
		return
	}
	m.awaitZero(r.ctx, backupLate, func() (left int64) {
		m.term.View(func(v *state.View) {
			for _, b := range v.Backups() {
				if holding[b.Number] && !b.Lapsed {
					left++
				}
			}
		})
		return left
	})
}
