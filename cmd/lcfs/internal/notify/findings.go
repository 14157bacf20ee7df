package notify

import (
	"fmt"
	"slices"
	"time"

	"lcfs/internal/status"
)

const (
	noLeader = "the masters" // the only finding while no leader answers
	unnamed  = "#"           // begins a finding that no message names
)

// listFindings returns a key for each thing that is in trouble, sorted. A reason without a server
// mostly follows from one with a server, and so counts only through the health.
func listFindings(s *sight) (keys []string) {
	if !s.hasLeader() {
		return []string{noLeader}
	}
	c := s.status
	add := func(found bool, format string, args ...any) {
		if found {
			keys = append(keys, fmt.Sprintf(format, args...))
		}
	}
	add(c.Health != status.Healthy, unnamed+"health")
	for level := 2; level <= status.Severity(c.Health); level++ {
		add(true, unnamed+"health %d", level)
	}
	faults := listFaults(c)
	for _, r := range faults {
		add(r.Server != "" && r.Disk == "", "%s", r.Server)
		add(r.Disk != "", "disk %s of %s", r.Disk, r.Server)
	}
	for _, o := range c.Offsite {
		add(o.Error != "", "the offsite run to %s", o.Address)
		add(o.Overdue, "the schedule of %s", o.Address)
		add(o.HasLosses(), "the offsite copies in %s", o.Address)
		for n := uint64(1); n <= uint64(o.DamagedCopies); n *= 2 {
			add(true, unnamed+"%d damaged copies in %s", n, o.Address)
		}
	}
	add(c.Chunks.Damaged > 0, "damaged chunks")
	add(len(c.Chunks.ByReplicas) > 0 && c.Chunks.ByReplicas[0] > 0, "unreadable chunks")
	add(c.Space != nil && c.Space.Free == 0 && len(faults) > 0, "free space")
	slices.Sort(keys)
	return slices.Compact(keys)
}

// listFaults returns the reasons that are more than hints.
func listFaults(c *status.Cluster) []status.Reason {
	return slices.DeleteFunc(slices.Clone(c.Reasons), func(r status.Reason) bool { return r.Health == status.Healthy })
}

// course is the recent past of one finding.
type course struct {
	present bool
	lasted  time.Duration // the total time of its presence
	calm    time.Duration // the time since then
}

// history has the findings that are present, were present lately, or were in the last message.
type history map[string]*course

// advance adds a look. A time counts only if the looks at both of its ends agree.
func (h history) advance(found, told []string, elapsed, delay time.Duration) {
	for _, key := range slices.Concat(found, told) {
		if h[key] == nil {
			h[key] = &course{}
		}
	}
	blind := slices.Contains(found, noLeader)
	for key, c := range h {
		was := c.present
		switch c.present = slices.Contains(found, key); {
		case c.present && was:
			c.lasted += elapsed
		case c.present:
			c.calm = 0
		case !was && !blind:
			c.calm += elapsed
		}
		if !c.present && !blind && c.calm >= delay {
			if c.lasted = 0; !slices.Contains(told, key) {
				delete(h, key)
			}
		}
	}
}

// verdict compares the history with the last message.
type verdict struct {
	worse   bool     // a new finding has lasted for the delay
	lasts   bool     // a finding of the last message is present
	settled bool     // no finding is about to begin or to end
	ended   []string // findings of the last message
	open    []string // the findings that a message would cover now
}

func (h history) judge(told []string, delay time.Duration) verdict {
	v, blind := verdict{settled: true}, h[noLeader] != nil && h[noLeader].present
	for key, c := range h {
		switch known := slices.Contains(told, key); {
		case c.present:
			v.open = append(v.open, key)
			v.lasts = v.lasts || known
			v.worse = v.worse || !known && c.lasted >= delay
			v.settled = v.settled && known
		case !known:
			v.settled = false
		case c.calm >= delay && !blind:
			v.ended = append(v.ended, key)
		default:
			v.open, v.settled = append(v.open, key), false
		}
	}
	slices.Sort(v.open)
	slices.Sort(v.ended)
	return v
}
