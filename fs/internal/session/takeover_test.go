package session

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestTakeover: each leader learns of a takeover at once, even if the text is long and not UTF-8.
// A later session does not report the takeover again.
func TestTakeover(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		cfg.Takeover = handover.Reason{At: time.Now(), Count: 3, Crash: true, Crashes: 2,
			Text: "panic: \xff" + strings.Repeat("é", 1000)}
		s, p := m.openSession(cfg)
		for range 2 {
			start := time.Now()
			got := p.next().GetKeepAlive().GetTakeover()
			if got.GetAt() != cfg.Takeover.At.UnixNano() || got.Count != 3 || !got.Crash || got.Crashes != 2 ||
				got.Text != "panic: "+strings.Repeat("é", 96) || time.Since(start) > 0 {
				t.Errorf("after %v the leader got %v", time.Since(start), got)
			}
			p.hangUp()
			p, _ = m.welcomeNextStream(false)
		}
		p.sendDown(&wire.Down{Kind: uint32(lcfs.Fenced), Error: "too late"})
		p, _ = m.welcomeNextStream(false)
		if k := p.next().GetKeepAlive(); k == nil || k.Takeover != nil {
			t.Errorf("the next session begins with %v", k)
		}
		go p.serve()
		s.abandon()
	})
}
