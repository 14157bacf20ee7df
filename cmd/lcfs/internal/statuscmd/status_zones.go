package statuscmd

import (
	"fmt"
	"io"
	"math"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/units"
)

// printZones prints what a fire would cost, with a line for each zone.
func (s *statusReport) printZones(w io.Writer, now time.Time) {
	for _, z := range s.Zones {
		fmt.Fprintf(w, "%s: %s; %s\n", cli.Escape(z.Describe()), describeExposure(z.Exposure, now),
			s.describeMasterOf(z.Name))
	}
}

func describeExposure(e *status.Exposure, now time.Time) string {
	if e == nil {
		return "its chunks are being counted"
	}
	text := "has all chunks"
	if e.Lacks > 0 {
		text = "lacks " + cli.Size(e.Lacks)
	}
	if e.LostWithZone > 0 {
		text += fmt.Sprintf(", and %s would be lost with it", cli.Size(e.LostWithZone))
	}
	if age := now.Sub(e.At); age > time.Minute {
		text += fmt.Sprintf(" (counted %s ago)", units.RoughDuration(age))
	}
	return text
}

// describeMasterOf describes the master of a zone that is furthest ahead.
func (s *statusReport) describeMasterOf(zone string) string {
	text, least := "no master is known there", math.Inf(1)
	for _, m := range s.Masters {
		switch {
		case m.Zone != zone:
		case m.Leader:
			return "its master leads"
		case m.MayRun() && m.Behind != nil:
			least = min(least, *m.Behind)
		default:
			text = "its master does not follow the leader"
		}
	}
	if math.IsInf(least, 1) {
		return text
	}
	return fmt.Sprintf("its master is %.1f s behind", least)
}
