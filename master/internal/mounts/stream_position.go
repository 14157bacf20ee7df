package mounts

import (
	"lcfs/master/internal/term"
	"lcfs/pkg/wire"
)

// withPosition wraps send so that a message carries the log's newest position whenever that has
// changed. Only one goroutine at a time may call the result.
func withPosition(t *term.Term, send func(*wire.Down) error) func(*wire.Down) error {
	var sent *wire.LogPosition
	return func(d *wire.Down) error {
		if p := t.Position(); p != sent {
			d.Position, sent = p, p
		}
		return send(d)
	}
}
