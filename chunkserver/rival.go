package chunkserver

import (
	"errors"
	"io"
	"time"
)

const (
	manyLosses        = 3                // of a server's place, before another one is to blame
	longestRivalPause = 30 * time.Second // doubled up to, from a second on
)

// rivalry detects that a server's disk has been copied and that both servers run: the leader then
// refuses one of them, or ends the stream of one for that of the other, again and again.
type duplicateDetector struct {
	term uint64 // of the leader that took this server last
	lost int    // how often in a row it gave the place to another one
}

// pause takes the end of a stream into account, and returns how long to leave the place to the
// other server; 0: there is none.
func (r *duplicateDetector) pause(c *controlStream, err error) time.Duration {
	switch {
	case c.term == 0 && !c.refused: // no leader: it says nothing about another server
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
