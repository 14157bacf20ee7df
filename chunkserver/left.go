package chunkserver

import (
	"errors"
	"time"
)

// ErrLeft is in the error of Run.
var ErrLeft = errors.New("has left the cluster for good")

const (
	leftTimes = 3 // that a leader has to say it
	leftFor   = 15 * time.Second
)

// farewell is what leaders say of a server that has left the cluster. One may be wrong for a
// moment, as where masters were restored while an old one still ran.
type removalNotices struct {
	times int
	first time.Time
}

// certain takes the end of a stream into account, and reports whether this server has left.
func (f *removalNotices) certain(c *controlStream, now time.Time) bool {
	if c.term != 0 { // a leader has taken it
		*f = removalNotices{}
	}
	if !c.left {
		return false
	}
	if f.times++; f.times == 1 {
		f.first = now
	}
	return f.times >= leftTimes && now.Sub(f.first) >= leftFor
}
