package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// Volume is a further volume. The first volume has no name, and is never listed.
type Volume struct {
	Name      string            `json:"name"`
	Number    lcfs.VolumeNumber `json:"number"` // unlike the name, it is never used again
	Created   time.Time         `json:"created"`
	Destroyed bool              `json:"destroyed"`          // the masters are deleting its rows
	Suspended time.Time         `json:"suspended,omitzero"` // since when

	// These are as in Project.
	Bytes     Quota `json:"bytes"`
	Files     Quota `json:"files"`
	Metadata  Quota `json:"metadata"`
	Replicas  int   `json:"replicas"`
	Snapshots bool  `json:"snapshots"`
	Compress  bool  `json:"compress"`
	Saved     int64 `json:"saved"`

	Room

	Members    int         `json:"members"` // keys that open it; 0 until the first mount
	Mounts     int         `json:"mounts"`
	NewMounts  int         `json:"new_mounts"`          // begun in the last minute
	Rates      Rates       `json:"rates"`               // of all its mounts
	LastMount  time.Time   `json:"last_mount,omitzero"` // when the newest mount of any member began
	KeyRenewal *KeyRenewal `json:"key_renewal,omitempty"`
}

// Room tells what a volume holds beside its files, and whether that costs it room.
type Room struct {
	// SnapshotBytes counts the bytes that only snapshots keep. Beyond the limit, the volume's
	// members take no snapshot.
	SnapshotBytes   Quota `json:"snapshot_bytes,omitzero"`
	SnapshotGarbage int64 `json:"snapshot_garbage,omitempty"` // that snapshots keep from compaction
	// Share is the volume's part of the disks, for files, snapshots and that garbage. Only the
	// operator sees it.
	Share     int64 `json:"share,omitempty"`
	OutOfRoom bool  `json:"out_of_room,omitempty"` // the disks are nearly full, and it is beyond its share
}

// DescribeSnapshots returns a text such as "1 GiB of 5 GiB in snapshots", or "" if they hold
// nothing.
func (r *Room) DescribeSnapshots() string {
	if r.SnapshotBytes.Used+r.SnapshotGarbage == 0 {
		return ""
	}
	text := Size(uint64(r.SnapshotBytes.Used))
	if r.SnapshotBytes.Limit > 0 {
		text += " of " + Size(uint64(r.SnapshotBytes.Limit))
	}
	if text += " in snapshots"; r.SnapshotGarbage > 0 {
		text += ", which also keep " + Size(uint64(r.SnapshotGarbage)) + " of garbage"
	}
	return text
}

// Percent returns the Percent of the fullest quota.
func (v *Volume) Percent() float64 {
	return max(v.Bytes.Percent(), v.Files.Percent(), v.Metadata.Percent())
}

// DescribeUse returns a text such as "1 GiB of 5 GiB, 12 files".
func (v *Volume) DescribeUse() string {
	bytes, files := Size(uint64(v.Bytes.Used)), units.Count(uint64(v.Files.Used), "file")
	if v.Bytes.Limit > 0 {
		bytes += " of " + Size(uint64(v.Bytes.Limit))
	}
	if v.Files.Limit > 0 {
		files = fmt.Sprintf("%d of %s", v.Files.Used, units.Count(uint64(v.Files.Limit), "file"))
	}
	if v.Saved > 0 {
		files += ", compression saves " + DescribeSaving(v.Saved, v.Bytes.Used)
	}
	return bytes + ", " + files
}

// SortFullestVolumes is SortFullest for volumes.
func SortFullestVolumes(all []Volume) {
	slices.SortFunc(all, func(a, b Volume) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(b.Bytes.Used, a.Bytes.Used),
			cmp.Compare(a.Name, b.Name))
	})
}

// NoBackups is the finding for a cluster that has further volumes, but not yet its first one.
var NoBackups = Reason{Health: Healthy,
	What:   "no backup and no offsite copy can be made, as they are encrypted for the first volume, which has no key yet",
	Remedy: "mount the cluster once without --volume, or run 'lcfs format'"}

const maxVolumeNotes = 10

// CutVolumeNotes keeps the first reasons about further volumes, and counts the rest in a last one.
func (c *Cluster) CutVolumeNotes() {
	notes := 0
	c.Reasons = slices.DeleteFunc(c.Reasons, func(r Reason) bool {
		if r.Volume == "" {
			return false
		}
		notes++
		return notes > maxVolumeNotes
	})
	if more := notes - maxVolumeNotes; more > 0 {
		c.Reasons = append(c.Reasons, Reason{Health: Healthy, What: units.Count(more, "more note") + " about volumes",
			Remedy: "'lcfs status --json' has all"})
	}
}

// SeveralVolumes is the Volume of a reason that compares further volumes. No volume has this name,
// so only the operator reads such a reason.
const SeveralVolumes = "*"

// WithoutVolumeNames returns the reasons that chunkservers and the first volume's members may read.
// One reason stands for all faults in further volumes, so that the health keeps its cause.
func WithoutVolumeNames(all []Reason) []Reason {
	kept, told := []Reason{}, false
	for _, r := range all {
		if r.Volume == "" {
			kept = append(kept, r)
		} else if r.Health != Healthy && !told {
			kept, told = append(kept, Reason{Health: r.Health, What: "a further volume has a fault",
				Remedy: "run 'lcfs status' on a master"}), true
		}
	}
	return kept
}

// GroupMounts returns the mounts by the name of their volume.
func GroupMounts(all []Mount) map[string][]Mount {
	groups := map[string][]Mount{}
	for _, m := range all {
		groups[m.Volume] = append(groups[m.Volume], m)
	}
	return groups
}

// GroupProjects returns the projects by the name of their volume.
func GroupProjects(all []Project) map[string][]Project {
	groups := map[string][]Project{}
	for _, p := range all {
		groups[p.Volume] = append(groups[p.Volume], p)
	}
	return groups
}
