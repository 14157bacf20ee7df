package replicas

import (
	"fmt"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// CodingLeast is the length of the smallest chunk that becomes shards. Each shard costs two files
// and a place in the chunk's row.
const CodingLeast = 8 << 20

// codingPolicy says which chunks should become shards now.
type codingPolicy struct {
	on bool
	// by the number of replicas; zero if coding is off, or the cluster allows no code
	codes    [lcfs.MaxReplicas + 1]erasure.Code
	settings state.Settings
	least    uint32
	before   int64 // a chunk must have been closed by this time
	fast     bool  // no limit on the pace
}

func (m *Manager) currentCodingPolicy(now *survey) codingPolicy {
	p := codingPolicy{on: now.Coding, least: m.cfg.CodingLeast, settings: m.term.Cluster().Settings}
	for n := range p.codes {
		if p.on {
			p.codes[n] = placement.CodeFor(now.Zones, n)
		}
	}
	var after time.Duration
	m.term.View(func(v *state.View) {
		after = v.TimeSetting(clustersetting.CodingAfter)
		p.fast = v.Setting(clustersetting.Balance) == "fast"
	})
	p.before = m.term.Now().Add(-after).UnixNano()
	return p
}

// codeFor returns the code that a chunk without shards should get.
func (p *codingPolicy) codeFor(c *state.Chunk) erasure.Code { return p.codes[c.Wanted(p.settings)] }

// whyUncoded returns the reason why a chunk without shards stays whole, one of the constants
// status.Uncoded…, or "" if the chunk should become shards.
func (p *codingPolicy) whyUncoded(c *state.Chunk) string {
	switch {
	case !p.codeFor(c).Valid():
		return status.UncodedCluster
	case c.State != state.ChunkClosed || c.Synced < c.Length || c.Changed > p.before:
		return status.UncodedYoung
	case c.Length < p.least || !p.codeFor(c).Fits(c.Length):
		return status.UncodedSmall
	case isWorthCompacting(c, false) && c.Kept == 0: // with bytes of snapshots it would wait for long
		return status.UncodedGarbage
	}
	return ""
}

// isMergeable reports whether a chunk would become shards if it were not too small. It goes by the
// policy of the last census.
func (m *Manager) isMergeable(c *state.Chunk) bool {
	return !c.Coded() && m.converter.census.Load().policy.whyUncoded(c) == status.UncodedSmall
}

// Coding describes erasure coding. The figures are those of the last census.
func (m *Manager) Coding() status.Coding {
	s, now := m.converter.census.Load().Coding, m.takeSurvey()
	s.Setting, s.Uncoded = "off", append([]status.Uncoded{}, s.Uncoded...)
	if code := now.Code(); code.Valid() {
		s.Code = code.String()
	}
	if now.Coding {
		s.Setting = "on"
		s.Hindrance, s.Remedy = m.whyCodingIsHeldUp(&now, now.Replicas)
	}
	switch faulty := m.converter.faults.firstWaiting(); {
	case s.Hindrance != "" || s.Left == 0:
	case faulty != 0:
		s.Hindrance = fmt.Sprintf("the parity of chunk %s has failed its check", faulty)
		s.Remedy = "the chunk keeps a whole replica; run 'lcfs scrub', and test the servers' memory"
	case m.converter.full.Load():
		s.Hindrance, s.Remedy = "too few chunkservers have room", "delete files or add disks"
	}
	return s
}

// CodingChanged makes the leader look at the chunks at once, after a change of the settings.
func (m *Manager) CodingChanged() {
	m.surveyed.Store(nil)
	wait.Wake(m.converter.changed)
}

// whyCodingIsHeldUp says why no further chunks that want so many replicas can become shards now,
// and how to change that. what is "" if they can.
func (m *Manager) whyCodingIsHeldUp(now *survey, replicas int) (what, remedy string) {
	code := placement.CodeFor(now.Zones, replicas)
	if !code.Valid() {
		return m.whyNoCodeFits(now)
	}
	var zones []string
	for _, s := range now.Servers {
		if s.Doubt < placement.Suspect {
			zones = append(zones, s.Zone)
		}
		if now.streams[s.ID] == nil {
			return fmt.Sprintf("%s has not reported to the leader yet", s.ID), "wait until it has"
		}
	}
	if placement.CodeFor(zones, replicas) != code {
		return fmt.Sprintf("too few chunkservers work for the code %s", code),
			"start or repair the chunkservers that 'lcfs status' names, or take them out"
	}
	return "", ""
}

func (m *Manager) whyNoCodeFits(now *survey) (what, remedy string) {
	parity, servers := now.Replicas-1, len(now.Zones)
	least := 2 + parity + 1 // two data shards, and a free server
	switch {
	case parity < 1 || parity > erasure.MaxParity:
		return fmt.Sprintf("no code stands for replicas=%d", now.Replicas), "coding needs replicas=2 or replicas=3"
	case servers < least:
		remedy = fmt.Sprintf("add chunkservers until there are %d", least)
		if command := m.commandToLowerReplicas(now, 2); command != "" && placement.CodeFor(now.Zones, 2).Valid() {
			remedy += ", or run '" + command + "', which survives the loss of one server only"
		}
		return fmt.Sprintf("coding with replicas=%d needs %d chunkservers, and there are %d", now.Replicas, least,
			servers), remedy
	}
	return "the chunkservers are in too few zones: a chunk's shards would not survive the loss of one",
		"add chunkservers in another zone"
}

// RoomForReplicas checks that all coded chunks would fit as so many whole replicas. Kind NoSpace.
func (m *Manager) RoomForReplicas(replicas int) error {
	now := m.takeSurvey()
	now.Replicas = replicas
	if needed, room := m.takeCensus(&now, codingPolicy{}).unfreed, now.roomOnDisks(replicas); needed > room {
		return lcfs.Errorf("turn shards into replicas", lcfs.NoSpace,
			"whole replicas need %s more on the chunkservers, which have room for %s", status.Size(needed),
			status.Size(room)).WithRemedy("delete files or add disks first")
	}
	return nil
}

// roomOnDisks returns the bytes on the disks that chunks with so many replicas can take.
func (s *survey) roomOnDisks(replicas int) uint64 {
	var free []uint64
	for _, server := range s.Servers {
		free = append(free, uint64(max(server.Free, 0)))
	}
	if n := min(len(free), replicas); n > 0 {
		return placement.Room(free, n) * uint64(n)
	}
	return 0
}

// CommandToLower returns the command that lowers the setting replicas to n, or "" if
// RoomForReplicas might refuse it.
func (m *Manager) CommandToLower(n int) string {
	return m.commandToLowerReplicas(new(m.recentSurvey()), n)
}

func (m *Manager) commandToLowerReplicas(now *survey, n int) string {
	switch {
	case now.Coding && m.converter.census.Load().unfreed > now.roomOnDisks(n): // n replicas need no more
		return ""
	case now.MinReplicas > n:
		return fmt.Sprintf("lcfs set replicas=%d min-replicas=%[1]d", n)
	}
	return fmt.Sprintf("lcfs set replicas=%d", n)
}
