package chunkserver

import (
	"errors"
	"time"
)

// ErrLeft is wrapped by the error of Run when this server has left the cluster.
var ErrLeft = errors.New("has left the cluster for good")

const (
	leftTimes = 3 // notices that are needed, over at least leftFor
	leftFor   = 15 * time.Second
)

// removalNotices counts the leaders' notices that this server has left the cluster. One notice is
// not enough: a leader may be wrong for a moment, as when the masters were restored while an old
// one still ran.
type removalNotices struct {
	times int
	first time.Time
}

// confirmsRemoval records the end of a stream, and reports whether this server has certainly left.
func (f *removalNotices) confirmsRemoval(c *controlStream, now time.Time) bool {
	if c.term != 0 { // a leader has accepted this server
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
