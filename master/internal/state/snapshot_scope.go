package state

import (
	"cmp"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Scope says which volumes a snapshot includes: all, or one.
type Scope struct {
	single bool
	volume lcfs.VolumeNumber
}

// AllVolumes is the scope of the schedule's snapshots, and of the operator's.
var AllVolumes = Scope{}

// OnlyVolume returns the scope of the snapshots that the clients of a volume take.
func OnlyVolume(n lcfs.VolumeNumber) Scope { return Scope{true, n} }

// Includes reports whether a volume is in the scope.
func (s Scope) Includes(n lcfs.VolumeNumber) bool { return !s.single || s.volume == n }

// Owner returns the volume whose names and limits apply. For AllVolumes that is the first one.
func (s Scope) Owner() lcfs.VolumeNumber { return s.volume }

// IsFurther reports whether the scope is a further volume alone.
func (s Scope) IsFurther() bool { return s.volume != lcfs.FirstVolume }

// scopeField writes or reads a scope at the end of a record. AllVolumes is left out.
func scopeField(c *codec, s *Scope) {
	if c.hasOptionalField(s.single) {
		if u32Field(c, &s.volume); c.reading {
			s.single = true
		}
	}
}

// KnowsScopes reports whether TakeSnapshot may have another scope than AllVolumes. That is so once
// a further volume has been created.
func (v *View) KnowsScopes() bool { return v.r.m.totals.format >= volumeFormat }

// Within returns the view of the volumes in a scope.
func (v *View) Within(s Scope) *View {
	if !s.single {
		return v
	}
	return v.In(s.volume)
}

// QualifiedName returns the operator's name for a snapshot: VOLUME/NAME if it is a further
// volume's.
func (v *View) QualifiedName(s Snapshot) string {
	if row, ok := v.Volume(s.Scope.volume); ok {
		return row.Name + "/" + s.Name
	}
	return s.Name
}

// showsSnapshot reports whether the mounts of a volume see a snapshot. They see none that is
// another volume's, is older than their root, or was taken while the volume's snapshots were off.
func (r *reader) showsSnapshot(s *Snapshot, n lcfs.VolumeNumber) bool {
	if !s.Scope.Includes(n) || r.getAtSnapshot(s.Number, meta.Inodes.Key(n.Root())) == nil {
		return false
	}
	row, further := r.furtherVolume(n)
	return !further || r.get(omissionKey(s.Number, row.Project)) == nil
}

func (r *reader) hidesSnapshot(s Snapshot) bool { return r.confined && !r.showsSnapshot(&s, r.volume) }

// A timeline lists snapshots, oldest first. Its methods return 0 if they find none.
type timeline []timelineEntry

type timelineEntry struct {
	number    uint64
	scope     Scope
	taken     int64
	going     bool
	recent    bool
	temporary bool
}

// timeline returns all snapshots. Every changed row needs them, so the Machine caches them.
func (h *history) timeline() timeline {
	if h.m.timeline == nil {
		h.m.timeline = timeline{}
		for _, s := range h.snapshots() {
			h.m.timeline = append(h.m.timeline, timelineEntry{number: s.Number, scope: s.Scope, taken: s.Taken,
				going: s.Going, recent: s.Recent, temporary: s.IsTemporary()})
		}
	}
	return h.m.timeline
}

// before returns the snapshots that are older than s.
func (l timeline) before(s uint64) timeline {
	at, _ := slices.BinarySearchFunc(l, s, func(e timelineEntry, s uint64) int { return cmp.Compare(e.number, s) })
	return l[:at]
}

// newest returns the last snapshot that includes a volume. It may be dropped.
func (l timeline) newest(n lcfs.VolumeNumber) uint64 {
	for _, e := range slices.Backward(l) {
		if e.scope.Includes(n) {
			return e.number
		}
	}
	return 0
}

// newestReadable is newest without the dropped snapshots.
func (l timeline) newestReadable(n lcfs.VolumeNumber) uint64 {
	for _, e := range slices.Backward(l) {
		if e.scope.Includes(n) && !e.going {
			return e.number
		}
	}
	return 0
}

// nearest returns the last snapshot up to s that includes a volume, or else the first later one.
func (l timeline) nearest(s uint64, n lcfs.VolumeNumber) (found uint64) {
	for _, e := range l {
		if e.scope.Includes(n) && (e.number <= s || found == 0) {
			found = e.number
		}
	}
	return found
}

// latestSnapshotFor returns the newest snapshot that is not dropped and includes a key's volume,
// or 0.
func (h *history) latestSnapshotFor(key []byte) uint64 {
	if h.m.totals.format < volumeFormat {
		return h.m.totals.Latest
	}
	return h.timeline().newestReadable(h.volumeOfInode(inodeOfKey(key)))
}

// previousSnapshot returns the newest snapshot before s that includes an inode's volume, or 0.
func (h *history) previousSnapshot(s uint64, ino lcfs.Ino) uint64 {
	return h.timeline().before(s).newest(h.volumeOfInode(ino))
}
