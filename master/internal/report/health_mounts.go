package report

import (
	"fmt"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/units"
)

const (
	manyCrashes = 2           // of a mount's process within an hour: the operator gets a hint
	longWait    = time.Minute // of a mount's changes, as in the alert LcfsChangesWait
)

// checkWaitingChanges names the mount whose changes have waited longest for the servers.
func (d *diagnosis) checkWaitingChanges() []status.Reason {
	var place string
	longest := longWait
	for _, m := range d.Mounts {
		if wait := time.Duration(m.Oldest * float64(time.Second)); m.State == "live" && wait > longest {
			place, longest = m.Place(), wait
		}
	}
	if place == "" {
		return nil
	}
	return []status.Reason{newReason("", status.Healthy,
		fmt.Sprintf("changes in %s have waited for the servers for %s", place, units.RoughDuration(longest)),
		"check whether that machine reaches all chunkservers, and whether its line or their disks are slow").
		WithTopic("the changes that wait in mounts")}
}

// checkLostLocks names the programs of the first mount that has lost locks. Like checkCrashes, it
// gives only a hint.
func (d *diagnosis) checkLostLocks() []status.Reason {
	harmed := filter(d.Mounts, func(m status.Mount) bool { return len(m.Stopped) > 0 })
	if len(harmed) == 0 {
		return nil
	}
	what := fmt.Sprintf("programs in %s have lost a lock, and get EIO: %s", harmed[0].Place(),
		status.DescribePrograms(harmed[0].Stopped))
	if len(harmed) > 1 {
		what += fmt.Sprintf("; %d mounts have such programs", len(harmed))
	}
	return []status.Reason{{Health: status.Healthy, What: what, Remedy: "restart these programs",
		Topic: "the programs that have lost a lock"}}
}

// checkCrashes names the mount whose process has crashed most often lately. The finding is only a
// hint: programs go on working, and a mount's own report must not change the cluster's health.
func (d *diagnosis) checkCrashes() []status.Reason {
	var worst *status.Mount
	crashing := uint64(0)
	for i := range d.Mounts {
		if m := &d.Mounts[i]; m.Takeover != nil && m.Takeover.RecentCrashes >= manyCrashes {
			if crashing++; worst == nil || m.Takeover.RecentCrashes > worst.Takeover.RecentCrashes {
				worst = m
			}
		}
	}
	if worst == nil {
		return nil
	}
	what := fmt.Sprintf("the process of %s has crashed %d times within an hour", worst.Place(),
		worst.Takeover.RecentCrashes)
	if crashing > 1 {
		what += fmt.Sprintf(", the most of %d mounts that crash repeatedly", crashing)
	}
	return []status.Reason{{Health: status.Healthy, What: what, Topic: "the mounts that crash",
		Remedy: "see the mount's log, and whether its machine is short of memory"}}
}
