package session

import (
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// restingKeepAliveEvery is far below the hour after which the masters end a silent session. The
// pings of gRPC find a broken connection.
const restingKeepAliveEvery = 10 * time.Minute

// isChore reports whether a request is one that an idle mount makes by itself, and that may wait
// for a minute while no master answers.
func isChore(up *wire.Up) bool {
	return up.GetStatFs() != nil || up.GetCommand().GetCloseChunk() != nil
}

// isAwaited reports whether a call still needs its answer.
func (c *call) isAwaited() bool { return c.done != nil && !c.over }

// listCalls returns the calls that are queued or have no answer yet. mu is held.
func (cs *calls) listCalls() []*call {
	return slices.AppendSeq(slices.Clone(cs.queue), maps.Values(cs.asked))
}

// IsConnected reports whether the session has a stream to a leader.
func (s *Session) IsConnected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream != nil
}

// HasCalls reports whether a call waits for the masters. Without a stream, chores do not count.
func (s *Session) HasCalls() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.listCalls(), func(c *call) bool {
		return c.isAwaited() && (s.stream != nil || !isChore(c.up))
	})
}

// IsAtRest reports whether the leader has confirmed that the mount rests.
func (s *Session) IsAtRest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream != nil && s.stream.isResting && s.loops.IsResting()
}

// returnLeasesIfResting ends all leases of a resting mount, as a recall does. It runs between two
// streams, so no grant crosses it. It stops waiting for the return if the mount wakes.
func (s *Session) returnLeasesIfResting(ctx context.Context) {
	isResting, woken := s.loops.Watch()
	if !isResting {
		return
	}
	var dirs []lcfs.Ino
	s.cfg.Events.Holdings(func(h Holdings) { dirs = slices.Concat(h.Read, h.Write) })
	recall := &wire.Recall{Dirs: InosOnWire(dirs)}
	if slices.Contains(dirs, lcfs.WholeVolume) {
		s.mu.Lock()
		recall = &wire.Recall{Number: s.lease}
		s.mu.Unlock()
	}
	select {
	case <-s.handleRecall(recall):
	case <-woken:
	case <-ctx.Done():
	}
}

// mayRest reports whether a hello can say that the mount rests. mu is held.
func (s *Session) mayRest(h *wire.Hello) bool {
	claims := len(h.Read) + len(h.Write) + len(h.Locks) + len(h.DoubtfulLocks)
	hasClaims := claims > 0 || h.Lease != 0
	return s.loops.IsResting() && !hasClaims && !slices.ContainsFunc(s.listCalls(), (*call).isAwaited)
}
