package topcmd

import (
	"slices"
	"strings"
	"testing"
	"unicode"

	"lcfs/internal/status"
	"lcfs/internal/top"
)

func waitFor(cause top.Cause, seconds float64) top.Load {
	return top.Load{Calls: 123456, Read: 1023.4 * (1 << 20), Written: 123.4 * (1 << 20), Wait: seconds, Cause: cause,
		Waits: map[top.Cause]float64{cause: seconds}}
}

func TestLayoutFitsTerminal(t *testing.T) {
	hostile, load := strings.Repeat("目录\x1b[2J\n\xff/", 30), waitFor(top.Chunkservers, 1.2)
	at, rivals := top.Location{Path: hostile}, slices.Repeat([]status.Rival{{Place: hostile}}, top.MaxRivals)
	program := top.Program{Name: hostile, User: hostile, PID: 4194303, Load: load}
	r := &top.Report{Mount: hostile, Leader: top.Leader{Answers: true}, Total: waitFor(top.Lease, 1), Rivals: rivals,
		Programs:  slices.Repeat([]top.Program{program}, top.MaxPrograms),
		Dirs:      slices.Repeat([]top.Dir{{Location: at, Load: load}}, top.MaxDirs),
		Contested: slices.Repeat([]top.ContestedDir{{Location: at, Others: rivals, Mounts: 9}}, top.MaxDirs)}
	r.Remedy = chooseRemedy(r)
	for _, room := range []size{{80, 24}, {81, 25}, {200, 60}} {
		lines := layOut(r, room)
		if len(lines) > room.height || !strings.HasSuffix(lines[len(lines)-1], "own.") {
			t.Errorf("%v has %d lines, or lacks the remedy:\n%s", room, len(lines), strings.Join(lines, "\n"))
		}
		for _, line := range lines {
			if measure(line) > room.width || strings.ContainsFunc(line, unicode.IsControl) {
				t.Errorf("%v has the line %q", room, line)
			}
		}
	}
	if lines := layOut(r, size{1, 1}); len(lines) != 1 || measure(lines[0]) > 1 {
		t.Errorf("a tiny terminal gets %q", lines)
	}
}

func TestRemedies(t *testing.T) {
	near, far := top.Leader{Answers: true, RoundTrip: 0.0003}, top.Leader{Answers: true, RoundTrip: 0.04}
	for _, c := range []struct {
		leader top.Leader
		load   top.Load
		want   string
	}{
		{near, top.Load{}, ""},
		{far, waitFor(top.Masters, 0.1), ""},
		{near, waitFor(top.Lease, 0.04), ""},
		{top.Leader{}, top.Load{}, "The leader does not answer"},
		{near, waitFor(top.Masters, 0.5), "although the link is fast"},
		{far, waitFor(top.Masters, 0.5), "a slow link, 40 ms"},
		{top.Leader{Answers: true, IsOld: true}, waitFor(top.Masters, 0.5), "upgrade the masters"},
		{near, waitFor(top.Chunkservers, 0.5), "look for a busy disk"},
		{far, waitFor(top.Chunkservers, 0.5), "the link is slow or full"},
		{near, waitFor(top.Lease, 0.5), "finder:/m competes for leases in /mnt/own"},
		{near, waitFor(top.Lock, 0.5), "a file in /mnt/own"},
		{near, waitFor(top.Space, 0.5), "free space in /mnt/own"},
	} {
		own := top.Location{Ino: 5, Path: "own"}
		got := chooseRemedy(&top.Report{Mount: "/mnt", Leader: c.leader, Total: c.load,
			Dirs: []top.Dir{{Location: top.Location{Ino: 4, Path: "idle"}}, {Location: own, Load: c.load}},
			Contested: []top.ContestedDir{{Location: top.Location{Ino: 6, Path: "other"}, ThisMount: true},
				{Location: own, ThisMount: true, Others: []status.Rival{{Place: "finder:/m"}}}}})
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("the remedy is %q, want %q", got, c.want)
		}
	}
}
