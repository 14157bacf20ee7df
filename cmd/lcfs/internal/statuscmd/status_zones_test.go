package statuscmd

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
)

func TestZonesText(t *testing.T) {
	now := time.Now()
	var s statusReport
	s.Zones = []status.Zone{
		{Name: "home", Exposure: &status.Exposure{At: now}},
		{Name: "office", Exposure: &status.Exposure{At: now, LostWithZone: 2048}},
		{Name: "a\n", Exposure: &status.Exposure{At: now.Add(-5 * time.Minute), Lacks: 1024}},
		{},
	}
	s.Masters = []status.Master{
		{Zone: "home", Alive: true, Behind: new(0.12)}, {Zone: "home", Alive: true, Behind: new(3.0)},
		{Zone: "office"}, {Zone: "office", Leader: true},
		{Zone: "a\n", Behind: new(0.0)},
	}
	const want = `zone home: has all chunks; its master is 0.1 s behind
zone office: has all chunks, and 2 KiB would be lost with it; its master leads
zone a\n: lacks 1 KiB (counted 5m ago); its master does not follow the leader
the zone without a name: its chunks are being counted; no master is known there
`
	var b strings.Builder
	s.printZones(&b, now)
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}
