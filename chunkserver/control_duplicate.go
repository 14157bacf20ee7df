package chunkserver

import (
	"context"
	"errors"
	"io"
	"time"

	"lcfs/pkg/wait"
)

const (
	manyLosses        = 3                // lost streams in a row that indicate a duplicate
	longestRivalPause = 30 * time.Second // the pause doubles from one second up to this
	// A refused server disturbs nothing when it tries again, and so stays in the leader's status.
	refusedPause = 3 * time.Second
)

// duplicateGuard makes this server give way to another process with its identity. Only the control
// loop uses it.
type duplicateGuard struct {
	s        *Server
	detector duplicateDetector
	keptOut  bool // the leader has refused this server, and not accepted it since
}

// yieldToDuplicate records the end of a stream, and pauses if another process has this server's
// identity.
func (r *duplicateGuard) yieldToDuplicate(ctx context.Context, c *controlStream, ended error) {
	const advice = "another server with this identity is running, 'lcfs status' shows where; " +
		"one of them is a copy, or has some of the other's disks: see 'A server runs twice' in " +
		"docs/reference/repair.md"
	s, rest := r.s, r.detector.pauseAfterStream(c, ended)
	switch {
	case c.refused:
		if rest = min(rest, refusedPause); !r.keptOut {
			r.keptOut = true
			s.log.Error(advice, "server", s.id, "addr", s.Addr(), "err", ended)
			r.notifyKeptOut(ended)
		}
	case rest > 0: // the two take turns
		s.log.Error(advice, "server", s.id, "addr", s.Addr(), "pause", rest)
	}
	if rest > 0 {
		_ = wait.Sleep(ctx, rest) // the caller checks ctx
	}
}

func (r *duplicateGuard) noteAccepted() {
	if r.keptOut {
		r.keptOut = false
		r.notifyKeptOut(nil)
	}
}

func (r *duplicateGuard) notifyKeptOut(why error) {
	if r.s.cfg.KeptOut != nil {
		r.s.cfg.KeptOut(why)
	}
}

// duplicateDetector detects that a server's disk has been copied and that both servers run. The
// leader then refuses one server, or keeps ending one server's stream in favour of the other's.
type duplicateDetector struct {
	term uint64 // of the leader that last accepted this server
	lost int    // how often in a row that leader preferred the other server
}

// pauseAfterStream records the end of a stream, and returns how long to yield to the duplicate
// server. It returns 0 if there is no duplicate.
func (r *duplicateDetector) pauseAfterStream(c *controlStream, err error) time.Duration {
	switch {
	case c.term == 0 && !c.refused: // no leader was reached, so no evidence
		return 0
	case c.refused, errors.Is(err, io.EOF) && c.term == r.term && time.Since(c.since) < 2*longestRivalPause:
		r.lost++
	default:
		r.term, r.lost = c.term, 0
	}
	if r.lost < manyLosses {
		return 0
	}
	return min(time.Second<<min(r.lost-manyLosses, 10), longestRivalPause)
}
