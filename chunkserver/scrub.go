package chunkserver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/internal/wait"
)

// scrub reads replicas back from the disks until ctx ends: new replicas within Config.ReadBack, all
// replicas within Config.ScrubPeriod, and at once those on which a read has failed.
// controlStream.runSender reports the damage.
func (s *Server) scrub(ctx context.Context) {
	every := s.cfg.ReadBack / 2 // a replica that just misses a round is still in time
	if every <= 0 || s.cfg.ScrubPeriod > 0 && s.cfg.ScrubPeriod < every {
		every = s.cfg.ScrubPeriod
	}
	var rounds <-chan time.Time
	if every > 0 {
		tick := time.NewTicker(every)
		defer tick.Stop()
		rounds = tick.C
	}
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-s.store.ToCheck():
			s.scrubReplica(r, nil)
		case <-rounds:
			s.scrubRound(ctx)
		}
	}
}

// scrubRound reads all replicas that are due, beginning with the one whose last check is the
// oldest.
func (s *Server) scrubRound(ctx context.Context) {
	var due []*store.Replica
	var fresh int64 // bytes that were never read back
	now := time.Now()
	for _, r := range s.store.All() {
		if state, _, _ := r.Status(); state != store.Good {
			continue
		} else if at := r.Checked(); at.IsZero() && s.cfg.ReadBack > 0 {
			fresh += int64(r.Size())
		} else if s.cfg.ScrubPeriod <= 0 || now.Sub(at) < s.cfg.ScrubPeriod {
			continue
		}
		due = append(due, r)
	}
	slices.SortFunc(due, func(a, b *store.Replica) int { return cmp.Compare(a.Checked().Unix(), b.Checked().Unix()) })
	rate := float64(max(s.cfg.ScrubRate, 1))
	if s.cfg.ReadBack > 0 { // a burst of writes needs a faster scrub
		rate = max(rate, float64(fresh)/(s.cfg.ReadBack/4).Seconds())
	}
	pause := func(n int) {
		_ = wait.Sleep(ctx, time.Duration(float64(n)/rate*float64(time.Second))) // the loop checks ctx
	}
	for _, r := range due {
		for more := true; more; {
			select {
			case doubtful := <-s.store.ToCheck():
				s.scrubReplica(doubtful, nil)
			default:
				more = false
			}
		}
		if ctx.Err() != nil {
			return
		}
		s.scrubReplica(r, pause)
	}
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
