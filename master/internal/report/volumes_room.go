package report

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const namedSnapshots = 10 // in one remedy

// plainName matches the names that a shell takes as they are. Clients choose names, too.
var plainName = regexp.MustCompile(`^\w[\w.+-]*$`)

func describeRoom(s replicas.Share, snapshotLimit int64) status.Room {
	return status.Room{SnapshotBytes: status.Quota{Used: s.Snapshots, Limit: snapshotLimit}, SnapshotGarbage: s.Garbage,
		Share: s.Limit, OutOfRoom: s.Room == 0 && s.Held() > 0}
}

// checkRoom reports a volume that gets no new chunk, or can take no snapshot. The name of the first
// volume is "". Members read the result, so it lacks the share, which depends on other volumes.
func (r *Reporter) checkRoom(n lcfs.VolumeNumber, name string, files int64, room *status.Room) []status.Reason {
	kept := room.SnapshotBytes.Used + room.SnapshotGarbage
	var what, remedy, topic string
	switch limit := room.SnapshotBytes.Limit; {
	case room.OutOfRoom:
		what = fmt.Sprintf("programs find no space: the disks are nearly full, and the volume holds more than its "+
			"share, with %s in files and %s in snapshots", status.Size(uint64(files)), status.Size(uint64(kept)))
		remedy, topic = "delete files there, or add a disk or a chunkserver", "the room for files"
		if kept <= files/10 {
			return []status.Reason{{What: what, Remedy: remedy, Topic: topic}}
		}
	case limit > 0 && room.SnapshotBytes.Used > limit:
		what = fmt.Sprintf("members can take no snapshot: snapshots hold %s, and the limit is %s",
			status.Size(uint64(room.SnapshotBytes.Used)), status.Size(uint64(limit)))
		remedy = "raise the limit with 'lcfs volume set " + name + " --snapshot-limit SIZE'"
	default:
		return nil
	}
	r.Term.View(func(v *state.View) {
		if deletion := adviseDeletion(v, n, name); deletion != "" {
			remedy = "on a master, " + deletion + "; or " + remedy
		}
	})
	return []status.Reason{{What: what, Remedy: remedy, Topic: topic}}
}

// adviseDeletion names the command that deletes the snapshots with most of a volume's bytes: the
// volume's own, or else the largest of all volumes that are not protected. It may return "".
func adviseDeletion(v *state.View, n lcfs.VolumeNumber, name string) string {
	var own int
	var ownBytes, sharedBytes int64
	var shared []state.Snapshot
	protected := snapshots.ListProtected(v)
	for _, s := range v.Snapshots() {
		if s.Going || s.Recent || !s.Scope.Includes(n) {
			continue
		}
		isProtected := slices.ContainsFunc(protected, func(p state.Snapshot) bool { return p.Number == s.Number })
		if s.Bytes = v.BytesInSnapshot(s, n); s.Scope.IsFurther() {
			own, ownBytes = own+1, ownBytes+s.Bytes
		} else if s.Bytes > 0 && !isProtected && plainName.MatchString(s.Name) {
			shared, sharedBytes = append(shared, s), sharedBytes+s.Bytes
		}
	}
	if own > 0 && ownBytes >= sharedBytes {
		return "'lcfs snapshot delete --all-of " + name + "' deletes the snapshots that its members have taken"
	}
	if len(shared) == 0 {
		return ""
	}
	slices.SortStableFunc(shared, func(a, b state.Snapshot) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var names []string
	for _, s := range shared[:min(len(shared), namedSnapshots)] {
		names = append(names, s.Name)
	}
	return "'lcfs snapshot delete " + strings.Join(names, " ") + "' deletes the snapshots with most of these bytes, " +
		"for all volumes"
}

// addFirstRoom adds the room of the first volume to a status with further volumes, and returns the
// finding if that volume is out of room.
func (r *Reporter) addFirstRoom(s *status.Cluster) (found []status.Reason) {
	share, shared := r.Replicas.ShareOf(lcfs.FirstVolume)
	if !shared || s.Contents == nil {
		return nil
	}
	s.Contents.Room = describeRoom(share, 0)
	found = r.checkRoom(lcfs.FirstVolume, "", share.Files, &s.Contents.Room)
	for i := range found {
		found[i].Health, found[i].What = status.Degraded, "in the first volume, "+found[i].What
	}
	return found
}
