package mounts

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const (
	maxChangedNames = 1 << 14 // rows in a Delta
	// A Delta comes with the records of at most this many inodes. The mount may need none of them,
	// and fetches many records in bulk anyway.
	maxChangedRecords = 256
)

// addDelta adds a directory, and its changes since the mount has cached it.
func (a *rowCollector) addDelta(s *wire.Since) {
	dir, delta := lcfs.Ino(s.Dir), &wire.Delta{}
	a.addInode(dir)
	var changed []lcfs.Ino
	if s.Version != 0 {
		delta.Removed, delta.Added = a.v.ChangedNames(dir, s.Version, min(int(s.Limit), maxChangedNames))
	}
	if s.Index != 0 {
		changed, delta.HasInodes = a.v.ChangedUnderLease(dir, s.Index)
	}
	delta.Inodes, a.rows.Delta = inosToWire(changed), delta
	if len(changed) <= maxChangedRecords {
		for _, ino := range changed {
			a.addInode(ino)
		}
	}
	if len(changed)+len(delta.Added) <= maxChangedRecords {
		for _, row := range delta.Added {
			if name, err := meta.ParseDentry(row); err == nil {
				a.beside = append(a.beside, name)
			}
		}
	}
}
