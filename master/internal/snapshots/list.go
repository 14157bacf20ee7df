package snapshots

import (
	"slices"
	"strings"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

type viewer interface{ View(func(*state.View)) }

// List returns the snapshots that the clients of one volume see, or the operator's list of all. It
// leaves out those that are being freed, and works on any master.
func List(masters viewer, scope state.Scope) *wire.Snapshots {
	r := &wire.Snapshots{}
	masters.View(func(v *state.View) {
		r.Dir = v.Schedule().Dir
		all := v.Within(scope).Snapshots()
		carryNegativeSizes(all, scope.Owner())
		all = slices.DeleteFunc(all, func(s state.Snapshot) bool { return s.Going })
		protected := ListProtected(v)
		for _, s := range all {
			switch r.Newest = s.Number; {
			case !s.Scope.Includes(scope.Owner()):
				s.Name = v.QualifiedName(s)
				r.Further = append(r.Further, snapshotToWire(s))
			case s.Recent:
				r.Recent = append(r.Recent, snapshotToWire(s))
			case s.CleanUp:
				r.CleanUps = append(r.CleanUps, snapshotToWire(s))
			case s.IsTemporary():
				r.Temporary = append(r.Temporary, snapshotToWire(s))
			default:
				listed := snapshotToWire(s)
				listed.Protected = isAmong(s, protected)
				r.Snapshots = append(r.Snapshots, listed)
			}
		}
		markExpired(r.Recent, selectRecent(v.Snapshots()), v.RecentToKeep())
	})
	return r
}

// markExpired marks the listed snapshots that are not among the last keep of all recent ones.
func markExpired(listed []*wire.Snapshot, recent []state.Snapshot, keep int) {
	kept := recent[max(0, len(recent)-keep):]
	for _, s := range listed {
		s.Expired = len(kept) == 0 || s.Number < kept[0].Number
	}
}

// ListFor is List for a mount, which learns only of its own session's temporary snapshots.
func ListFor(masters viewer, volume lcfs.VolumeNumber, sid lcfs.SessionID) *wire.Snapshots {
	r := List(masters, state.OnlyVolume(volume))
	r.Temporary = slices.DeleteFunc(r.Temporary, func(s *wire.Snapshot) bool {
		return !strings.HasPrefix(s.Name, sessionPrefix(sid))
	})
	return r
}

// carryNegativeSizes moves negative sizes to older snapshots that include a volume; all is ordered
// oldest first. A size turns negative when a file gets back bytes that only an old snapshot had,
// because the newest snapshot is credited with them.
func carryNegativeSizes(all []state.Snapshot, volume lcfs.VolumeNumber) {
	var credit int64
	for i, s := range slices.Backward(all) {
		if s.Scope.Includes(volume) {
			all[i].Bytes, credit = max(0, s.Bytes+credit), min(0, s.Bytes+credit)
		}
	}
}

func snapshotToWire(s state.Snapshot) *wire.Snapshot {
	listed := &wire.Snapshot{Number: s.Number, Name: s.Name, Taken: s.Taken, Scheduled: s.Scheduled,
		Bytes: max(0, s.Bytes)}
	if s.CleanUp {
		listed.Expires = expiryOf(s).UnixNano()
	}
	return listed
}
