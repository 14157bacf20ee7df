package destination

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"lcfs/pkg/units"
)

const (
	minRate   = 10_000
	minPeriod = 15 * time.Minute // lcfs-offsite.timer has to fire several times in a period
	maxPeriod = 366 * units.Day
)

// Rate is a flag and a setting in bytes per second. 0 is no limit.
type Rate int64

// Set reads a rate such as 20M.
func (r *Rate) Set(text string) error {
	n, ok := units.ParseSize(strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), "/s"), 1000)
	if !isOff(text) && (!ok || n < minRate) {
		return errors.New("want bytes per second from 10K on, such as 20M, or off")
	}
	*r = Rate(n)
	return nil
}

func (r Rate) String() string {
	if r > 0 && r%(1<<20) == 0 {
		return fmt.Sprintf("%dM", r>>20)
	}
	return fmt.Sprint(int64(r))
}

// Type names the value in a command's help.
func (Rate) Type() string { return "RATE" }

// MarshalText is String.
func (r Rate) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText is Set.
func (r *Rate) UnmarshalText(text []byte) error { return r.Set(string(text)) }

// Period is a flag and a setting for a length of time. 0 is off.
type Period time.Duration

// Set reads a time such as 30d.
func (p *Period) Set(text string) error {
	d, ok := units.ParseDuration(text)
	if !isOff(text) && (!ok || d < minPeriod || d > maxPeriod) {
		return errors.New("want a time from 15 minutes to 366 days, such as 6h or 30d, or off")
	}
	*p = Period(d.Round(time.Minute))
	return nil
}

func (p Period) String() string {
	switch d := time.Duration(p); {
	case d == 0:
		return "0"
	case d%units.Day == 0:
		return fmt.Sprintf("%dd", d/units.Day)
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	default:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
}

// Type names the value in a command's help.
func (Period) Type() string { return "TIME" }

// MarshalText is String.
func (p Period) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText is Set.
func (p *Period) UnmarshalText(text []byte) error { return p.Set(string(text)) }

func isOff(text string) bool {
	on, ok := units.ParseSwitch(text)
	return ok && !on
}
