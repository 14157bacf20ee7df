package chunkservers

import (
	"context"
	"errors"
	"syscall"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// Timeouts for detecting a dead chunkserver. A live server sends a message every second.
const (
	watchEvery = 250 * time.Millisecond
	// after this silence a server is avoided and probed, and is dead if its port refuses
	// connections
	suspectAfter = 3 * time.Second
	deadAfter    = 10 * time.Second // after this silence a server is dead even if its port accepts connections
	findAfter    = 30 * time.Second // the same for a server that has not attached to this leader yet
	findLimit    = 3 * time.Minute  // replaces findAfter while other servers are still attaching
	probeTimeout = time.Second
)

// watchLiveness detects dead chunkservers and records them in the log. Gossip only makes watch
// probe a server sooner.
func (all *Servers) watchLiveness() {
	tick := all.term.Loops().NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-all.term.Done():
			return
		case <-tick.C:
		}
		changed := false
		var rows []state.Server
		all.term.View(func(v *state.View) { rows = v.Servers() })
		for _, row := range rows {
			if row.Role == lcfs.RoleChunkserver && row.State == state.ServerAlive {
				changed = all.checkLiveness(row) || changed
			} else if row.State == state.ServerDead {
				all.forceReattach(row.ID)
			}
		}
		if changed {
			all.TellServers()
		}
	}
}

// silenceOf returns how long the leader has run without hearing a server. Servers.mu is held.
func (all *Servers) silenceOf(s *server) time.Duration { return all.term.RunningClock().Sub(s.heard) }

// checkLiveness updates the suspicion of a server that is ALIVE in the log, and probes the server
// if needed. It reports whether mounts need an update.
func (all *Servers) checkLiveness(row state.Server) (changed bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.ensureRecord(row.ID)
	away, silent := s.stream == nil, all.silenceOf(s)
	// No server has a stream when a term begins, so that alone makes no server suspect.
	suspect := away && (s.Attached || s.unreachable) || !away && silent >= suspectAfter
	changed = suspect != s.Suspect
	s.Suspect = suspect
	late := silent >= suspectAfter && (s.Attached || time.Since(s.probed) >= probeTimeout)
	if !s.probing && (late || away && s.hint) {
		s.probing, s.hint, s.probed = true, false, time.Now()
		limit := deadAfter
		if !s.Attached {
			limit = findAfter
			if all.term.RunningClock().Sub(all.found) < deadAfter {
				limit = findLimit
			}
		}
		all.term.Go(func() { all.probeServer(row, silent >= limit) })
	}
	return changed
}

// forceReattach ends the stream of a server that came back while the log was marking it dead. The
// server then attaches again, which is the only way to become ALIVE.
func (all *Servers) forceReattach(id lcfs.ServerID) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if s := all.byID[id]; s != nil && s.stream != nil && time.Since(s.stream.since) > suspectAfter {
		s.stream.cancel()
	}
}

// CompareAnew makes all servers attach again and send their inventories. It is for masters that
// have gone back to an older state: they have forgotten pending erase orders, and perhaps more.
func (all *Servers) CompareAnew() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.byID {
		if s.stream != nil {
			s.stream.cancel()
		}
	}
}

// probeServer connects to the server's address. It marks the server dead in the log if the
// connection is refused, or if dead says that the server has been silent for too long.
func (all *Servers) probeServer(row state.Server, dead bool) {
	ctx, cancel := context.WithTimeout(all.term.Context(), probeTimeout)
	defer cancel()
	conn, err := all.cfg.Network.Dial(ctx, row.Addr)
	if err == nil {
		conn.Close()
	}
	why := "it was silent for too long"
	if errors.Is(err, syscall.ECONNREFUSED) {
		dead, why = true, "it does not run at "+row.Addr
	}
	all.mu.Lock()
	s := all.byID[row.ID]
	back := s.stream != nil && all.silenceOf(s) < suspectAfter
	s.Silent, s.unreachable, s.Listens = why, err != nil, err == nil
	all.mu.Unlock()
	if dead && !back && !all.term.Over() {
		all.log.Warn("chunkserver is dead", "server", row.ID, "err", err)
		all.declareDead(row)
	}
	all.mu.Lock()
	s.probing = false
	all.mu.Unlock()
}

// declareDead marks a server dead in the log. If the server's row has changed since it was read,
// the server has just come back and stays alive.
func (all *Servers) declareDead(row state.Server) {
	var now state.Server
	all.term.View(func(v *state.View) { now, _ = v.Server(row.ID) })
	if now != row {
		return
	}
	row.State = state.ServerDead
	if _, err := all.term.Propose(&state.PutServer{Server: row}); err != nil {
		all.log.Warn("server not marked", "server", row.ID, "err", err)
		return
	}
	all.TellServers()
	all.term.Wake()
}

// Suspect takes a hint from a mount or from gossip that servers may be dead. Each of these servers
// that has no stream is probed at once.
func (all *Servers) Suspect(ids []string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, id := range ids {
		if s := all.byID[lcfs.ServerID(id)]; s != nil {
			s.hint = true
		}
	}
}
