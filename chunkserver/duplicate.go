package chunkserver

import (
	"errors"
	"io"
	"time"
)

const (
	manyLosses        = 3                // lost streams in a row that indicate a duplicate
	longestRivalPause = 30 * time.Second // the pause doubles from one second up to this
)

// duplicateDetector detects that a server's disk has been copied and that both servers run. The
// leader then refuses one server, or keeps ending one server's stream in favour of the other's.
type duplicateDetector struct {
	term uint64 // of the leader that last accepted this server
	lost int    // how often in a row that leader preferred the other server
}

// pause records the end of a stream, and returns how long to yield to the duplicate server. It
// returns 0 if there is no duplicate.
func (r *duplicateDetector) pause(c *controlStream, err error) time.Duration {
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
