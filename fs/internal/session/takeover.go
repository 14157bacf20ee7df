package session

import (
	"strings"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxTakeoverText = 200 // bytes

// Takeover says why this process took the mount over. It is zero in the mount's first process.
func (s *Session) Takeover() handover.Reason { return s.cfg.Takeover }

// describeTakeover returns the message for the takeover, or nil. Every keep-alive carries it,
// because the next leader may not know it. Only one session reports it, or the masters would record
// it again with each later session. mu is held.
func (s *Session) describeTakeover() *wire.Takeover {
	if s.takeoverOf == (lcfs.SessionID{}) {
		s.takeoverOf = s.sid
	}
	why := &s.cfg.Takeover
	if why.Count == 0 || s.takeoverOf != s.sid {
		return nil
	}
	// a string that is not UTF-8 cannot be sent, and would break every stream
	text := strings.ToValidUTF8(why.Text[:min(len(why.Text), maxTakeoverText)], "")
	return &wire.Takeover{At: why.At.UnixNano(), Count: uint32(why.Count), Crash: why.Crash,
		Crashes: uint32(why.Crashes), Text: text}
}
