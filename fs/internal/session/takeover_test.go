package session

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/handover"
)

// TestTakeover: each leader learns of a takeover at once, even if the text is long and not UTF-8.
func TestTakeover(t *testing.T) {
	play(t, func(t *testing.T, m *masters, _ *happened, cfg Config) {
		cfg.Takeover = handover.Reason{At: time.Now(), Count: 3, Crash: true, Crashes: 2,
			Text: "panic: \xff" + strings.Repeat("é", 1000)}
		s, p := m.open(cfg)
		for range 2 {
			start := time.Now()
			got := p.next().GetKeepAlive().GetTakeover()
			if got.GetAt() != cfg.Takeover.At.UnixNano() || got.Count != 3 || !got.Crash || got.Crashes != 2 ||
				got.Text != "panic: "+strings.Repeat("é", 96) || time.Since(start) > 0 {
				t.Errorf("after %v the leader got %v", time.Since(start), got)
			}
			p.hangUp()
			p, _ = m.greet(false)
		}
		go p.serve()
		s.abandon()
	})
}
