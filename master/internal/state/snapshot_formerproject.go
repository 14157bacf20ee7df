package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// formerProjectRow is the project in which snapshots have an inode that has moved since. It is an
// old row of a key that never has a current row, so it passes on and ends like other old rows. The
// top of a moved project has one, too: it marks the moment at which the outer project changed.
type formerProjectRow struct{ Project lcfs.ProjectID }

func (f *formerProjectRow) fields(c *codec) { u64Field(c, &f.Project) }

// saveFormerProject records that an inode, or the project of which it is the top, leaves its place.
// The existing snapshots need to know that only if one of them lacks either project.
func (h *history) saveFormerProject(ino lcfs.Ino, from, to lcfs.ProjectID) {
	k := tFormer.Key(ino)
	notes, latest := h.snapshotsWithOldRow(k), h.latestSnapshotFor(k)
	if latest > newestNote(notes) && slices.ContainsFunc(h.timeline(), func(s timelineEntry) bool {
		return h.get(omissionKey(s.number, from)) != nil || h.get(omissionKey(s.number, to)) != nil
	}) {
		h.putRecord(oldRowKey(latest, k), &formerProjectRow{from})
		h.putNotes(k, append(notes, latest))
	}
}

// formerProject returns the project that an inode had at snapshot s, if it has a row for that.
// moves are the notes of the inode's key in tFormer.
func (r *reader) formerProject(s uint64, ino lcfs.Ino, moves []uint64) (id lcfs.ProjectID, ok bool) {
	at, _ := slices.BinarySearch(moves, s)
	if at == len(moves) {
		return 0, false
	}
	f, ok := readRow(r, oldRowKey(moves[at], tFormer.Key(ino)), parseRecord[formerProjectRow])
	return f.Project, ok
}

// deleteFormerProjects deletes the former projects of an inode that has gone, unless a snapshot has
// it.
func (h *history) deleteFormerProjects(ino lcfs.Ino) {
	k := tFormer.Key(ino)
	if notes := h.snapshotsWithOldRow(k); len(notes) > 0 && !h.hasCurrentOrOldInode(ino) {
		for _, n := range notes {
			h.del(oldRowKey(n, k))
		}
		h.putNotes(k, nil)
	}
}

// hasCurrentOrOldInode reports whether an inode has a record, or an old one.
func (r *reader) hasCurrentOrOldInode(ino lcfs.Ino) bool {
	k := meta.Inodes.Key(ino)
	return r.getCurrent(k) != nil || r.getCurrent(notesKey(k)) != nil
}
