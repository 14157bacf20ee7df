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
	"lcfs/pkg/wire"
)

const (
	reclaimNews  = 500 * time.Millisecond // between two progress reports
	reclaimGrace = 20 * time.Second       // for mounts that still read the old place of bytes
	moveTries    = 2                      // the mounts may be busy with the compactor's request
	backupLate   = 30 * time.Second       // for the next master's new backup
)

// reclaimRun is one run of Reclaim.
type reclaimRun struct {
	m   *Manager
	ctx context.Context

	targets       map[lcfs.ChunkID]int64 // the chunks that should go, with their unused bytes
	hasRenewed    bool                   // the run has asked for new automatic backups
	isRenewalLate bool                   // a master has not written the backup that the run has asked for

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
	r, done := &reclaimRun{m: m, ctx: ctx, targets: map[lcfs.ChunkID]int64{}}, make(chan struct{})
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
				return lcfs.Errorf(op, lcfs.Unavailable, "the leader has stopped or changed").WithRemedy("run it again")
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
	rest := status.ReclaimRest{WhyUnmoved: r.moveChunks(r.chooseChunks())}
	r.eraseChunks(true)
	freed := r.countRest(&rest)
	stored := r.m.addQuarantine(r.m.countStored())
	r.update(func(report *status.Reclaim) {
		report.Step, report.Freed, report.Rest, report.Stored = "", freed, rest, stored
	})
}

// countRest says what holds the unused bytes of all chunks, and returns the bytes that the run has
// freed.
func (r *reclaimRun) countRest(rest *status.ReclaimRest) (freed int64) {
	judge := newGarbageJudge(r.m)
	r.m.eachChunk(func(c *state.Chunk) {
		_, isTarget := r.targets[c.ID]
		delete(r.targets, c.ID)
		_, _, bytes := splitChunk(c)
		count := &rest.New
		switch {
		case bytes == 0 || r.ctx.Err() != nil:
		case c.IsHeld():
			count = &rest.Backups
		case c.State == state.ChunkDoomed && isTarget:
			count = &rest.Unerased
		case c.State == state.ChunkDoomed:
		case isTarget && c.Live > 0:
			count = &rest.Unmoved
		default:
			count = cmp.Or(judge.findHolder(c, rest), count)
		}
		*count += bytes
	})
	if rest.Unmoved == 0 {
		rest.WhyUnmoved = ""
	} else if rest.WhyUnmoved == "" {
		rest.WhyUnmoved = status.UnmovedByMount
	}
	for _, unused := range r.targets { // these are gone
		freed += unused
	}
	return freed
}

// chooseChunks sets the targets, and returns those to empty, by volume. It closes the open ones.
func (r *reclaimRun) chooseChunks() (chunks []state.Chunk) {
	m, judge, now := r.m, newGarbageJudge(r.m), r.m.takeSurvey()
	m.eachChunk(func(c *state.Chunk) {
		switch _, _, unused := splitChunk(c); {
		case unused == 0 || r.ctx.Err() != nil:
		case c.State == state.ChunkDoomed || c.IsHeld():
			r.targets[c.ID] = unused
		case judge.findHolder(c, &status.ReclaimRest{}) == nil:
			r.targets[c.ID] = unused
			if now.canRead(c) {
				chunks = append(chunks, *c)
			}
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
	return chunks
}

// moveChunks has the mounts empty the chunks. It returns the first reason why they have not.
func (r *reclaimRun) moveChunks(chunks []state.Chunk) (why string) {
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
		why = cmp.Or(why, hindrance)
		r.m.term.View(func(v *state.View) {
			for _, id := range batch {
				c, _ := v.Chunk(id)
				live -= c.Live
			}
		})
		r.update(func(report *status.Reclaim) { report.Moved += max(0, live) })
	}
	return why
}

// moveBatch returns the reason if the chunks may not be empty.
func (r *reclaimRun) moveBatch(volume lcfs.VolumeNumber, chunks []lcfs.ChunkID, live int64) (hindrance string) {
	m := r.m
	if !m.mounts.WithWriters()[volume] {
		return status.UnmovedNoMount
	}
	if !m.countRoom(wantedSpareBytes).givesAllReplicas() {
		return status.UnmovedOutage
	}
	if r.lacksRoom(live) {
		r.eraseChunks(!r.hasRenewed)
	}
	if r.lacksRoom(live) {
		return status.UnmovedNoRoom
	}
	r.beginStep(status.ReclaimMoving)
	ask := func(request *wire.Compact) bool {
		if m.compactor.hasRoomForUpkeep() {
			allowMoreRoom(request)
		}
		return m.mounts.Compact(request)
	}
	for range moveTries {
		if m.compactor.emptyChunks(chunks, ask, func() bool { return r.ctx.Err() != nil }) {
			return ""
		}
	}
	return status.UnmovedByMount
}

// lacksRoom reports whether a move might make the cluster drop a scheduled snapshot or the
// hold of a backup. If a hold outlasts the run, the old chunks stay, so the move needs as much room
// as any upkeep.
func (r *reclaimRun) lacksRoom(live int64) bool {
	var isHeld bool
	r.m.term.View(func(v *state.View) {
		isHeld = slices.ContainsFunc(v.Backups(), func(b state.Backup) bool { return !b.Automatic && !b.Lapsed })
	})
	if isHeld || r.isRenewalLate {
		return r.m.countRoom(func(capacity uint64) int64 { return crowdedMargin(capacity) + live }).isShort()
	}
	return r.m.RoomAboveSpare() < live+lcfs.MaxChunkSize
}

// eraseChunks has the emptied chunks erased. A run renews the backups at most twice, so that each
// master keeps one from before.
func (r *reclaimRun) eraseChunks(mayRenew bool) {
	if mayRenew {
		r.renewBackups()
	}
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
	r.hasRenewed = true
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
		r.isRenewalLate = left > 0
		return left
	})
}
