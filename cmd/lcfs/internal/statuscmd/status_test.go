package statuscmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/units"
)

// TestStatusEscapesText checks that no text in the status can control the terminal.
func TestStatusEscapesText(t *testing.T) {
	const evil = `"a\u001b[2J\n\tb"`
	var s statusReport
	if err := json.Unmarshal([]byte(strings.ReplaceAll(`{"sessions": [{"mount": X, "host": X, "takeover": {"why": X}}],
		"chunkservers": [{"addr": X, "zone": X, "trouble": X}], "masters": [{"id": "m", "addr": X}],
		"reasons": [{"what": X, "remedy": X}], "recopies": {"waits": [{"why": X}]}, "lost_found": [X]}`, "X", evil)),
		&s); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if err := s.print(&b); err != nil || strings.Contains(b.String(), "\x1b") || strings.Count(b.String(), "\n") != 7 {
		t.Errorf("the status is\n%q, %v", b.String(), err)
	}
}

// TestStatusText checks the text that `lcfs status` prints for given JSON.
func TestStatusText(t *testing.T) {
	for _, c := range [][2]string{
		{`{"chunks": {"total": 3, "healthy": 2, "under_replicated": 1}}`,
			"HEALTHY: of 3 chunks 2 have all replicas, 1 have fewer, 0 are damaged\n"},
		{`{"chunks": {"by_copies": [0, 0, 0], "wanted_copies": 2}}`, "HEALTHY: no chunks yet\n"},
		{`{"chunks": {"healthy": 7, "by_copies": [0, 0, 0, 7], "wanted_copies": 3}}`,
			"HEALTHY: 7 chunks with all 3 replicas\n"},
		{`{"chunks": {"total": 7, "by_copies": [0, 1, 2, 4], "wanted_copies": 2, "by_wanted_copies": [
			{"wanted_copies": 1, "by_copies": [0, 1, 0, 0]}, {"wanted_copies": 3, "by_copies": [0, 0, 2, 4]}]}}`,
			"HEALTHY: 7 chunks, 1 with one replica, 4 with all 3 replicas, 2 with 2 of 3 replicas\n"},
		{`{"chunks": {"total": 12, "healthy": 7, "by_copies": [1, 0, 4, 7], "wanted_copies": 3, "damaged": 1},
			"recopies": {"running": 2, "left_chunks": 5, "left_bytes": 1060000000, "bytes_per_second": 100000000,
				"seconds_left": 11, "waits": [{"chunks": 4, "why": "no disk has room"}]}}`,
			"HEALTHY: 12 chunks, 7 with all 3 replicas, 4 with 2 of 3 replicas, 1 with none that can be read, 1 damaged on all\n" +
				"repairing: 5 chunks, 1011 MiB left at 95.4 MiB/s, which takes 11s\n  4 wait: no disk has room\n"},
		{`{"chunks": {"healthy": 7, "by_copies": [0, 7], "wanted_copies": 1}, "recopies": {"running": 2},
			"balance": {"moving": 2, "from": ["a", "b"], "to": ["c"], "left_bytes": 5000}}`,
			"HEALTHY: 7 chunks with one replica\n" +
				"moving chunks from a, b to c: 4.88 KiB left\n"},
		{`{"chunks": {"by_copies": [0, 0], "wanted_copies": 3}, "space": {"free": 2048, "copies": 2},
			"masters": [{"id": "m", "alive": true, "addr": "x:1", "host": "a"}],
			"chunkservers": [{"id": "c-2", "state": "alive", "addr": "x:3", "host": "c"},
				{"id": "c-10", "state": "dead", "addr": "x:2", "host": "b"}]}`,
			"HEALTHY: no chunks yet\nspace: 2 KiB free for files, with 2 replicas of each\n" +
				"master       m     alive  x:1  a  \n" +
				"chunkserver  c-2   alive  x:3  c      \nchunkserver  c-10  dead   x:2  b      \n"},
		{`{"chunks": {"by_copies": [0, 0], "wanted_copies": 1}, "chunkservers": [
			{"id": "a", "used": 3072, "capacity": 8192, "fast_disks": {"used": 1024, "capacity": 2048, "reach_seconds": 777600}},
			{"id": "b", "used": 3072, "capacity": 8192, "fast_disks": {"used": 1024, "capacity": 2048}}]}`,
			"HEALTHY: no chunks yet\n" +
				"chunkserver  a          disks: 3 KiB of 8 KiB used, fast: 1 KiB of 2 KiB with the last 9d  \n" +
				"chunkserver  b          disks: 3 KiB of 8 KiB used, fast: 1 KiB of 2 KiB                   \n"},
		{`{"chunks": {"by_copies": [0, 0], "wanted_copies": 1}, "sessions": [{"mount": "/a", "host": "h", "state": "live",
			"takeover": {"at": "` + time.Date(2026, 12, 21, 22, 11, 4, 0, time.Local).UTC().Format(time.RFC3339) + `",
				"count": 3, "crash": true, "why": "killed"}}]}`,
			"HEALTHY: no chunks yet\n" +
				"mount  /a  live    h    process replaced at 2026-12-21 22:11:04 after a crash (killed), 3 takeovers in all\n"},
	} {
		var s statusReport
		s.Health = "HEALTHY"
		if err := json.Unmarshal([]byte(c[0]), &s); err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		if err := s.print(&b); err != nil || b.String() != c[1] {
			t.Errorf("%s is told as\n%swant\n%s(%v)", c[0], b.String(), c[1], err)
		}
	}
	for d, want := range map[time.Duration]string{90 * time.Second: "90s", 3 * time.Minute: "3m", 5 * time.Hour: "5h",
		50 * time.Hour: "2d"} {
		if got := units.RoughDuration(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
}
