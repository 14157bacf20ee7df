package report

import (
	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/units"
)

// findIdleProtection returns the arguments that start the schedule, if it is off while the setting
// protect is on. Otherwise it returns "".
func findIdleProtection(v *state.View) string {
	if v.TimeSetting(clustersetting.Protect) == 0 || !v.Schedule().IsOff() {
		return ""
	}
	if _, known := v.ScheduleBeforeOff(); known {
		return "on"
	}
	return "hourly=24 daily=7 weekly=6"
}

// checkProtection gives the hints about the setting protect. checkFullServers judges whether
// programs can still write.
func (d *diagnosis) checkProtection() (out []status.Reason) {
	if d.Snapshots.ShortOfSpace {
		out = append(out, newReason("", status.Healthy,
			"disks are nearly full, and the cluster keeps "+units.Count(d.Snapshots.Protected, "protected snapshot"),
			status.RemedyForProtected).WithTopic(snapshotsTopic))
	}
	if d.idleProtection != "" {
		out = append(out, newReason("", status.Healthy, "protect is set, but the schedule takes no snapshots",
			"run 'lcfs snapshot schedule "+d.idleProtection+"'"))
	}
	return out
}
