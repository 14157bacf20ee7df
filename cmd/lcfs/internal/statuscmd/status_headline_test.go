package statuscmd

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestHeadlineText checks the first lines of `lcfs status` for a cluster with a problem.
func TestHeadlineText(t *testing.T) {
	const noLeader = `"health": "UNAVAILABLE", "reasons": [{"what": "no master leads", "remedy": "wait"}],
		"chunks": {"total": 7, "unknown": true}, "masters": [{"id": "m2"}]`
	for _, c := range [][2]string{
		{`{"health": "AT RISK", "reasons": [{"server": "m3", "what": "m3 is dead", "remedy": "start it"}],
			"masters": [{"id": "m3", "host": "c"}], "chunks": {"healthy": 7, "by_copies": [0, 0, 7], "wanted_copies": 2}}`,
			"AT RISK: m3 on c is dead\n- m3 is dead: start it\n7 chunks with all 2 replicas\nmaster  m3  dead"},
		{`{"health": "DEGRADED", "chunks": {"by_copies": [0, 0], "wanted_copies": 1}}`,
			"DEGRADED: no chunks yet\n"},
		{`{` + noLeader + `, "without_leader": {"master": "m1"}}`,
			"UNAVAILABLE: no master leads\n- no master leads: wait\nthe state of chunkservers, replicas and mounts is not " +
				"known: m1 has had no leader since it started\nmaster  m2  no answer"},
	} {
		var s statusReport
		if err := json.Unmarshal([]byte(c[0]), &s); err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		if err := s.print(&b); err != nil || !strings.HasPrefix(b.String(), c[1]) {
			t.Errorf("%s is told as\n%swant\n%s(%v)", c[0], b.String(), c[1], err)
		}
	}
}
