package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

const (
	noLeader = "the masters" // the only finding while no leader answers
	unnamed  = "#"           // begins a finding that no message names
	// These stand before all else. See note.go for the reason.
	topicMark  = "+"  // a finding with a topic
	volumeMark = "++" // the same, about a further volume

	maxLevel = 100
)

// listFindings returns a key for each thing that is in trouble, sorted. A reason without a server
// or a topic mostly follows from one with a server, and so counts only through the health.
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
	for _, r := range c.Reasons {
		keys = append(keys, listTopicKeys(r)...)
		if r.Health != status.Healthy {
			add(r.Server != "" && r.Disk == "", "%s", r.Server)
			add(r.Disk != "", "disk %s of %s", r.Disk, r.Server)
		}
	}
	for _, o := range c.Offsite {
		add(o.Overdue, "the schedule of %s", o.Address)
		add(o.HasLosses(), "the offsite copies in %s", o.Address)
		for n := uint64(1); n <= uint64(o.DamagedCopies); n *= 2 {
			add(true, unnamed+"%d damaged copies in %s", n, o.Address)
		}
	}
	add(c.Chunks.Damaged > 0, "damaged chunks")
	add(len(c.Chunks.ByReplicas) > 0 && c.Chunks.ByReplicas[0] > 0, "unreadable chunks")
	add(c.Space != nil && c.Space.Free == 0 && c.Health != status.Healthy, "free space")
	slices.Sort(keys)
	return slices.Compact(keys)
}

// listTopicKeys returns a key for the topic of a reason, and one for each of its levels.
func listTopicKeys(r status.Reason) []string {
	if r.Topic == "" {
		return nil
	}
	mark := chooseMark(r)
	keys := []string{mark + r.Topic}
	for level := 1; level <= min(r.Level, maxLevel); level++ {
		keys = append(keys, fmt.Sprintf("%s%s%d %s", mark, unnamed, level, r.Topic))
	}
	return keys
}

// nameFindings returns the keys that a message names, without their marks.
func nameFindings(keys []string) (names []string) {
	for _, key := range keys {
		if name := strings.TrimLeft(key, topicMark); !strings.HasPrefix(name, unnamed) {
			names = append(names, name)
		}
	}
	return names
}

// findHidden returns a test for the findings whose absence says nothing: all of them without a
// leader; the disks of an absent server; and the topics, unless a leader that knows topics hears
// from all servers.
func findHidden(s *sight) (isHidden func(key string) bool) {
	if !s.hasLeader() {
		return func(string) bool { return true }
	}
	absent := s.status.FindAbsentServers()
	lacksTopics := s.status.Watchers == nil || len(absent) > 0
	return func(key string) bool {
		if strings.HasPrefix(key, topicMark) {
			return lacksTopics
		}
		server := key[strings.LastIndex(key, " ")+1:]
		return strings.HasPrefix(key, "disk ") && absent[lcfs.ServerID(server)]
	}
}

// course is the recent past of one finding.
type course struct {
	present bool
	hidden  bool          // the finding stands still: see findHidden
	lasted  time.Duration // the total time of its presence
	calm    time.Duration // the time since then
}

// history has the findings that are present, were present lately, or were in the last message.
type history map[string]*course

// advance adds a look. A time counts only if the looks at both of its ends agree.
func (h history) advance(s *sight, told []string, elapsed, delay time.Duration) {
	found, isHidden := listFindings(s), findHidden(s)
	for _, key := range slices.Concat(found, told) {
		if h[key] == nil {
			h[key] = &course{}
		}
	}
	for key, c := range h {
		was := c.present
		c.present = slices.Contains(found, key)
		c.hidden = !c.present && isHidden(key)
		switch {
		case c.present && was:
			c.lasted += elapsed
		case c.present:
			c.calm = 0
		case !was && !c.hidden:
			c.calm += elapsed
		}
		if !c.present && !c.hidden && c.calm >= delay {
			c.lasted = 0
			if !slices.Contains(told, key) {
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
	v := verdict{settled: true}
	for key, c := range h {
		switch known := slices.Contains(told, key); {
		case c.present:
			v.open = append(v.open, key)
			v.lasts = v.lasts || known
			v.worse = v.worse || (!known && c.lasted >= delay)
			v.settled = v.settled && known
		case c.hidden:
			if known {
				v.open = append(v.open, key)
			}
		case !known:
			v.settled = false
		case c.calm >= delay:
			v.ended = append(v.ended, key)
		default:
			v.open, v.settled = append(v.open, key), false
		}
	}
	slices.Sort(v.open)
	slices.Sort(v.ended)
	return v
}
