package report

import (
	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/internal/units"
	"lcfs/master/internal/state"
)

// isProtectionIdle reports whether the setting protect is on while the schedule is off.
func isProtectionIdle(v *state.View) bool {
	s := v.Schedule()
	return v.TimeSetting(clustersetting.Protect) > 0 && s.Hourly+s.Daily+s.Weekly == 0
}

// checkProtection gives the hints about the setting protect. checkFullServers judges whether
// programs can still write.
func (d *diagnosis) checkProtection() (out []status.Reason) {
	if d.Snapshots.ShortOfSpace {
		out = append(out, newReason("", status.Healthy,
			"disks are nearly full, and the cluster keeps "+units.Count(d.Snapshots.Protected, "protected snapshot"),
			status.RemedyForProtected))
	}
	if d.idleProtection {
		out = append(out, newReason("", status.Healthy, "protect is set, but the schedule takes no snapshots",
			"run 'lcfs snapshot schedule hourly=24 daily=7 weekly=4'"))
	}
	return out
}
