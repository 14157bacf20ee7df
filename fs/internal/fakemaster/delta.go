package fakemaster

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// LogIndex returns the index of the last applied commit.
func (m *Master) LogIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return uint64(len(m.log)) + 1
}

// findDelta lists the changes in a directory, without the records of its inodes.
func (m *Master) findDelta(s *wire.Since) *wire.Delta {
	if m.Forgets {
		return &wire.Delta{}
	}
	dir, delta := lcfs.Ino(s.Dir), &wire.Delta{HasInodes: s.Index != 0}
	for i, c := range m.log {
		isAfterIndex := delta.HasInodes && uint64(i)+2 > s.Index
		for _, n := range c.Inodes {
			if isAfterIndex && n.Home() == dir {
				delta.Inodes = append(delta.Inodes, uint64(n.Ino))
			}
			if isAfterVersion := s.Version != 0 && n.V > s.Version; isAfterVersion && n.Ino == dir {
				delta.Removed = appendRowsOf(delta.Removed, dir, c.Removed)
				delta.Added = appendRowsOf(delta.Added, dir, c.Dentries)
			}
		}
	}
	delta.Removed, delta.Added = meta.NetRows(delta.Removed, delta.Added)
	return delta
}

func appendRowsOf(rows [][]byte, dir lcfs.Ino, names []meta.Dentry) [][]byte {
	for i := range names {
		if names[i].Parent == dir {
			rows = append(rows, names[i].Append(nil))
		}
	}
	return rows
}
