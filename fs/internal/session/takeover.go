package session

import (
	"strings"

	"lcfs/internal/handover"
	"lcfs/pkg/wire"
)

const maxTakeoverText = 200 // bytes

// describeTakeover returns the message for a takeover, or nil for the zero Reason. Every keep-alive
// carries it, because the next leader may not know it.
func describeTakeover(why *handover.Reason) *wire.Takeover {
	if why.Count == 0 {
		return nil
	}
	// a string that is not UTF-8 cannot be sent, and would break every stream
	text := strings.ToValidUTF8(why.Text[:min(len(why.Text), maxTakeoverText)], "")
	return &wire.Takeover{At: why.At.UnixNano(), Count: uint32(why.Count), Crash: why.Crash,
		Crashes: uint32(why.Crashes), Text: text}
}
