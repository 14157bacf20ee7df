package report

import (
	"fmt"

	"lcfs/internal/status"
	"lcfs/master/internal/capacity"
)

// checkCapacity returns the hints about the masters' room for the metadata of further volumes. The
// members of a volume learn only that their own volume cannot grow.
func checkCapacity(o capacity.Outlook) (out []status.Reason) {
	if o.Master == "" || len(o.Volumes) == 0 {
		return nil
	}
	if v := &o.Volumes[0]; o.Short {
		out = append(out, status.Reason{Health: status.Healthy, Volume: status.SeveralVolumes,
			Topic: "the room for the volumes' metadata",
			What: fmt.Sprintf("%s is short of room for metadata; of the further volumes, %s has the most: %s",
				o.Master, v.Name, describeMetadata(v)),
			Remedy: "have files or snapshots deleted, or give the master more room on its disk"})
	}
	for i := range o.Volumes {
		if v := &o.Volumes[i]; v.Refused {
			out = append(out, status.Reason{Health: status.Healthy, Volume: v.Name,
				Topic: "the room for metadata in volume " + v.Name,
				What: fmt.Sprintf("in volume %s, programs may find no space: the masters have hardly room for more than "+
					"its metadata of %s", v.Name, describeMetadata(v)),
				Remedy: "delete files there; the operator can delete snapshots, or give the masters more room"})
		}
	}
	if r, found := CheckAllowances(o); found {
		out = append(out, r)
	}
	return out
}

// checkCeiling returns a finding if the state is near the size at which the first volume stops.
func checkCeiling(stored, ceiling int64) []status.Reason {
	r := status.Reason{Health: status.Healthy, What: "metadata takes most of its room on the masters' disks",
		Remedy: "delete files or snapshots, or give the masters more room on their disks", Topic: "the room for metadata"}
	switch left := ceiling - stored; {
	case left > ceiling/4:
		return nil
	case left < ceiling/32: // unsaved rows stop the volume a little early
		r.Health, r.What = status.Degraded, r.What+": programs may find no space for new names"
	}
	return []status.Reason{r}
}

func describeMetadata(v *capacity.Volume) string {
	text := status.Size(uint64(v.Metadata + v.Kept))
	if v.Kept > v.Metadata/10 {
		text += " (" + status.Size(uint64(v.Kept)) + " only in snapshots)"
	}
	return text
}

// CheckAllowances returns a hint if the quotas of the further volumes allow more metadata than the
// smallest disk of a voter could hold.
func CheckAllowances(o capacity.Outlook) (r status.Reason, found bool) {
	var sum float64 // the greatest quotas would overflow an integer
	for _, v := range o.Volumes {
		sum += float64(v.Allowance)
	}
	return status.Reason{Health: status.Healthy, Volume: status.SeveralVolumes,
		What: fmt.Sprintf("the volumes' quotas allow %s of metadata, and %s has %s of disk space",
			status.Size(uint64(min(sum, 1<<63))), o.Master, status.Size(uint64(o.Disk))),
		Remedy: "a volume with very many files may find no space below its quota; to avoid that, lower the quotas or " +
			"give the masters more room"}, o.Master != "" && sum > float64(o.Disk)
}
