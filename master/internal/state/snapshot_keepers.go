package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// FindKeepingSnapshots adds to found the snapshots in which a file has bytes in one of some chunks,
// through extents that the file no longer has. It examines at most MaxList of the extents that were
// saved for the snapshot saved, from the key from on. Continue at next, which is nil at the end.
func (v *View) FindKeepingSnapshots(saved uint64, chunks map[lcfs.ChunkID]bool, from []byte,
	found map[uint64]bool) (next []byte) {
	var keys [][]byte
	looked := 0
	v.r.scan(oldRowKey(saved, tableKey(meta.Extents)), from, func(k, val []byte) bool {
		if looked++; looked > MaxList {
			next = slices.Clone(k)
		} else if !isAbsentRow(val) && chunks[mustParse(k, val, meta.ParseExtent).Chunk] {
			keys = append(keys, slices.Clone(k[len(oldRowKey(saved, nil)):]))
		}
		return next == nil
	})
	snapshots := v.Snapshots()
	for _, k := range keys {
		// An old row serves the snapshots back to the previous one that has its own.
		notes, previous := v.r.snapshotsWithOldRow(k), uint64(0)
		if at := slices.Index(notes, saved); at > 0 {
			previous = notes[at-1]
		}
		for _, s := range snapshots {
			if s.Number > previous && s.Number <= saved && !found[s.Number] &&
				v.hasNameInSnapshot(s.Number, inodeOfKey(k)) {
				found[s.Number] = true
			}
		}
	}
	return next
}

// hasNameInSnapshot reports whether an inode has a name in a snapshot that is not dropped.
func (v *View) hasNameInSnapshot(snapshot uint64, ino lcfs.Ino) bool {
	past, ok := v.In(v.VolumeOfInode(ino)).At(snapshot)
	if !ok {
		return false
	}
	n, ok := past.Inode(ino)
	return ok && n.Nlink > 0
}
