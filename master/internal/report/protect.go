package report

import (
	"lcfs/internal/clustersetting"
	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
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

// checkOpenVolume gives a hint if the first volume still serves mounts without a key. A further
// volume serves none, and a local volume has no other clients.
func (r *Reporter) checkOpenVolume() []status.Reason {
	if r.Self.Private || !r.Mounts.Of(lcfs.FirstVolume).IsOpen() {
		return nil
	}
	return []status.Reason{newReason("", status.Healthy,
		"the first volume still admits mounts of lcfs 0.1, so a client without a key can delete its files",
		"run 'lcfs key rotate' once on the machine that made the volume")}
}
