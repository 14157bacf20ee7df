package state

import (
	"maps"
	"time"

	"lcfs/pkg/lcfs"
)

const (
	// RaiseGrace is the time in which repair has to give a raised chunk its further replicas. An
	// open chunk waits for up to a minute before it is copied.
	RaiseGrace = 3 * time.Minute

	maxRaised = 4096 // chunks in raisedChunks; further ones do not count as raised
)

// raisedChunks remembers the chunks that lack replicas only because they want more than before. It
// is not replicated, but each master that applies the log learns the same.
type raisedChunks struct {
	since  map[lcfs.ChunkID]int64 // the time at which the chunk's rule rose
	purged int64                  // when overdue chunks were last removed from since

	// A change of the settings changes no row of a chunk, so it has one record for all chunks.
	before      Settings
	beforeUntil int64 // the time of that change; 0: there is none, or a chunk has lost a replica since
}

func isInGrace(since, now int64) bool {
	return since != 0 && time.Duration(now-since).Abs() < RaiseGrace
}

// noteSettings records a change of the settings. A second rise does not prolong the first one.
func (r *raisedChunks) noteSettings(old, next Settings, now int64) {
	hasRisen := next.Replicas > old.Replicas || next.MinReplicas > old.MinReplicas
	if hasRisen && !isInGrace(r.beforeUntil, now) {
		r.before, r.beforeUntil = old, now
	}
}

func (r *raisedChunks) addChunk(id lcfs.ChunkID, now int64) {
	if r.since == nil {
		r.since = map[lcfs.ChunkID]int64{}
	}
	if !isInGrace(r.purged, now) {
		r.purged = now
		maps.DeleteFunc(r.since, func(_ lcfs.ChunkID, since int64) bool { return !isInGrace(since, now) })
	}
	if len(r.since) < maxRaised {
		r.since[id] = now
	}
}

// noteRaiseOrLoss records that a chunk has gone from the level was to the level is, and that its
// row was old before.
func (cs *chunkSet) noteRaiseOrLoss(old, c *Chunk, was, is int) {
	cluster, _ := cs.cluster()
	raised, isNew := &cs.m.raised, old.State == 0
	switch {
	case c.State == ChunkDoomed || is >= c.Wanted(cluster.Settings):
		delete(raised.since, c.ID)
	case isNew || is < was:
		delete(raised.since, c.ID)
		raised.beforeUntil = 0
	case was >= old.Wanted(cluster.Settings):
		raised.addChunk(c.ID, cs.now)
	}
}

// isRaisedBySettings reports whether the last change of the settings explains why chunks with this
// rule and level lack replicas.
func (r *raisedChunks) isRaisedBySettings(rule Rule, level int, now int64) bool {
	return isInGrace(r.beforeUntil, now) && level >= rule.Replicas(r.before)
}

// IsRaised reports whether a chunk lacks replicas only because it wants more than before, and its
// repair is not overdue.
func (v *View) IsRaised(c *Chunk, now time.Time) bool {
	raised, at := &v.r.m.raised, now.UnixNano()
	isListed := isInGrace(raised.since[c.ID], at)
	if !isListed && !isInGrace(raised.beforeUntil, at) {
		return false
	}
	cluster, _ := v.Cluster()
	level := v.findLiveLevel(c)
	return level < c.Wanted(cluster.Settings) && (isListed || raised.isRaisedBySettings(c.Rule(), level, at))
}

// CountRaised returns the part of the Tally for which IsRaised is true. It sets no Rules.
func (v *View) CountRaised(now time.Time) (t Tally) {
	raised, at := &v.r.m.raised, now.UnixNano()
	cluster, _ := v.Cluster()
	add := func(rule Rule, level int, chunks uint64) {
		if wanted := rule.Replicas(cluster.Settings); level > 0 && level < wanted {
			t.Chunks[level] += chunks
			t.ByWanted[wanted][level] += chunks
		}
	}
	for rule, levels := range v.countByRule() {
		for level, chunks := range levels {
			if raised.isRaisedBySettings(Rule(rule), level, at) {
				add(Rule(rule), level, chunks)
			}
		}
	}
	for id, since := range raised.since {
		if !isInGrace(since, at) {
			continue
		}
		c, _ := v.Chunk(id)
		if level := v.findLiveLevel(&c); !raised.isRaisedBySettings(c.Rule(), level, at) {
			add(c.Rule(), level, 1)
		}
	}
	return t
}

// countByRule counts the chunks that are not DOOMED, by their rules.
func (v *View) countByRule() (all [orSetting + lcfs.MaxReplicas + 1]Levels) {
	all[0] = v.Counters().Chunks
	v.r.scan(tableKey(tRuleLevels), nil, func(k, val []byte) bool {
		all[k[1]] = mustParse(k, val, parseRecord[Levels])
		for level, n := range all[k[1]] {
			all[0][level] -= n
		}
		return true
	})
	return all
}

// findLiveLevel returns a chunk's margin on the servers that are alive now, plus 1.
func (v *View) findLiveLevel(c *Chunk) int {
	return min(lcfs.MaxReplicas, 1+c.Margin(func(r *Replica) bool {
		s, _ := v.Server(r.Server)
		return r.Has() && s.State == ServerAlive
	}))
}
