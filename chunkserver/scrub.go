package chunkserver

import (
	"context"
	"slices"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// These are parts of Config.ScrubPeriod. All replicas of a disk may be due at once, as after a
// repair.
const (
	dueAfter   = 10.0 / 14 // since a replica's last check
	readWithin = 3.0 / 14  // the scrub is fast enough to read a whole disk in this time
)

// scrub reads replicas back from the disks until ctx ends: new replicas within Config.ReadBack, all
// replicas within Config.ScrubPeriod, and at once those on which a read has failed.
// controlStream.runSender reports the damage.
func (s *Server) scrub(ctx context.Context) {
	every := s.cfg.ReadBack / 2 // a replica that just misses a round is still in time
	if every <= 0 || s.cfg.ScrubPeriod > 0 && s.cfg.ScrubPeriod < every {
		every = (s.cfg.ScrubPeriod + 3) / 4
	}
	for _, dir := range s.cfg.Disks {
		s.running.Go(func() {
			for next := time.Now().Add(every); every > 0 && wait.Sleep(ctx, time.Until(next)) == nil; {
				next = time.Now().Add(every)
				s.scrubRound(ctx, dir, next)
			}
		})
	}
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-s.store.ToCheck():
			if isWriting(r) {
				s.doubted.Store(r, nil)
			}
			s.scrubReplica(r, nil)
		}
	}
}

// scrubRound reads the due replicas of a disk: the new ones, and then those whose last check is the
// oldest. It begins no old replica after the time end, so that further new ones need not wait.
func (s *Server) scrubRound(ctx context.Context, dir string, end time.Time) {
	all := s.store.ListIntact(dir)
	type dueReplica struct {
		*store.Replica
		checked time.Time
	}
	var due []dueReplica
	var stored, fresh float64 // bytes; the fresh ones were never read back
	cycle := time.Duration(float64(s.cfg.ScrubPeriod) * dueAfter)
	for _, r := range all {
		stored += float64(r.Size())
		at := r.Checked()
		if at.IsZero() && s.cfg.ReadBack > 0 {
			fresh += float64(r.Size())
		} else if cycle <= 0 || time.Since(at) < cycle {
			continue
		}
		due = append(due, dueReplica{r, at})
	}
	slices.SortFunc(due, func(a, b dueReplica) int { return a.checked.Compare(b.checked) })
	var needed float64
	if cycle > 0 {
		needed = (stored - fresh) / (s.cfg.ScrubPeriod.Seconds() * readWithin)
	}
	if s.cfg.ReadBack > 0 { // a burst of writes needs a faster scrub
		needed += fresh / (s.cfg.ReadBack / 4).Seconds()
	}
	rate := max(float64(s.cfg.ScrubRate), needed, 1)
	next := time.Now()
	pause := func(n int) { // the time of the read counts, but a slow disk saves up no burst
		next = time.Now().Add(max(time.Until(next), -time.Second) + time.Duration(float64(n)/rate*float64(time.Second)))
		_ = wait.Sleep(ctx, time.Until(next)) // the loop checks ctx
	}
	for _, r := range due {
		if ctx.Err() != nil || !r.checked.IsZero() && time.Now().After(end) {
			break
		}
		s.scrubReplica(r.Replica, pause)
	}
	s.oldestChecks.Store(dir, store.FindOldestCheck(s.store.ListIntact(dir)))
}

// findOverdueDisk returns the disk with the oldest check, and that check's age, if it is well
// beyond Config.ScrubPeriod. It judges no disk before the first round of its scrub.
func (s *Server) findOverdueDisk() (dir string, age time.Duration) {
	for d, at := range s.oldestChecks.Range {
		if since := time.Since(at.(time.Time)); s.cfg.ScrubPeriod > 0 && since > max(age, s.cfg.ScrubPeriod/14*15) {
			dir, age = d.(string), since
		}
	}
	return dir, age
}

func (s *Server) scrubReplica(r *store.Replica, pause func(n int)) {
	err := r.Check(func(n int) {
		s.counts.checked.Add(int64(n))
		if pause != nil {
			pause(n)
		}
	})
	if err != nil { // store.Damaged has the error, too
		s.log.Warn("replica checked", "chunk", r.ID, "err", err)
	}
}

const (
	maxDamages  = 256         // reported at once
	damageAgain = time.Minute // damage that remains is reported again after this time
)

func isWriting(r *store.Replica) bool {
	state, _, _ := r.Status()
	return state == store.Writing
}

// listDoubtedChunks returns the chunks that the leader must close, so that their replicas can be
// checked. The failure that freezes a replica also closes its chunk.
func (s *Server) listDoubtedChunks() (chunks []uint64) {
	for key := range s.doubted.Range {
		if r := key.(*store.Replica); !isWriting(r) {
			s.doubted.Delete(r)
		} else if len(chunks) < maxDamages {
			chunks = append(chunks, uint64(r.ID))
		}
	}
	return chunks
}

// unreportedDamage returns the damaged replicas that have not been reported to the leader recently.
// told holds the time of each report.
func (s *Server) unreportedDamage(told map[*store.Replica]time.Time) (list []store.Damage) {
	now := time.Now()
	for r, at := range told {
		if now.Sub(at) > damageAgain {
			delete(told, r)
		}
	}
	list = s.store.Damaged(maxDamages, func(r *store.Replica) bool { return !told[r].IsZero() })
	for _, d := range list {
		told[d.Replica] = now
	}
	return list
}

// buildDamageReport returns the report that leads to a replica's repair. The leader repairs only
// closed chunks, so an unfinalized replica has its chunk closed. Finalizing the replica then fails.
func buildDamageReport(d store.Damage) *wire.Report {
	if state, _, _ := d.Status(); state != store.Good {
		return &wire.Report{Body: &wire.Report_DoubtedChunk{DoubtedChunk: uint64(d.ID)}}
	}
	damaged := &wire.Damaged{Chunk: uint64(d.ID), Epoch: uint64(d.Epoch), Why: d.Why}
	return &wire.Report{Body: &wire.Report_Damaged{Damaged: damaged}}
}
