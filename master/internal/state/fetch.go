package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// If the state is larger than memory, some rows are only on disk. Commands read their rows one by
// one under Machine.mu, so a cache miss would block all readers. Apply therefore prefetches the
// rows of a batch in parallel and without the lock. Prefetching affects only speed.

// fetch prefetches the rows that the commands will read.
func (m *Machine) fetch(entries []readEntry) {
	m.fetchAll(func() (keys [][]byte) {
		for i := range entries {
			keys = appendReads(keys, entries[i].Cmd)
		}
		return m.appendPast(keys)
	})
}

// appendPast appends the keys of the notes and old rows that a change of these rows reads.
func (m *Machine) appendPast(keys [][]byte) [][]byte {
	m.mu.RLock()
	latest := m.sys.Latest
	m.mu.RUnlock()
	if latest == 0 {
		return keys
	}
	for _, key := range keys {
		if ofVolume(key) {
			keys = append(keys, notesKey(key), oldRowKey(latest, key))
		}
	}
	return keys
}

// PrefetchInodes prefetches the records of inodes that may lie far apart in the store.
func (m *Machine) PrefetchInodes(inos []lcfs.Ino) {
	m.fetchAll(func() [][]byte {
		keys := make([][]byte, len(inos))
		for i, ino := range inos {
			keys[i] = meta.Inodes.Key(ino)
		}
		return keys
	})
}

// fetchAll prefetches rows, unless the whole store fits into memory.
func (m *Machine) fetchAll(rows func() [][]byte) {
	m.mu.RLock()
	s := m.store
	m.mu.RUnlock()
	if s.Size() <= memory()/2 {
		return
	}
	s.PrefetchPages(rows())
}

// appendReads appends the keys of the rows that a command names.
func appendReads(keys [][]byte, cmd Command) [][]byte {
	chunk := func(id lcfs.ChunkID) { keys = append(keys, chunkKey(id)) }
	switch k := cmd.(type) {
	case *SessionCommand:
		return appendReads(keys, k.Body)
	case *Commit:
		if k.parsed != nil {
			return appendCommit(keys, k.parsed)
		}
	case *CloseChunk:
		chunk(k.Chunk)
	case *ReportReplica:
		chunk(k.Chunk)
	case *ConfirmErase:
		chunk(k.Chunk)
	case *AddReplica:
		chunk(k.Chunk)
	case *MarkStale:
		chunk(k.Chunk)
	case *EraseReplica:
		chunk(k.Chunk)
	case *FreeOrphan:
		keys = append(keys, meta.Inodes.Key(k.Ino), meta.Extents.Key(k.Ino))
	case *FreeOrphans:
		for _, ino := range k.Inos {
			keys = append(keys, meta.Inodes.Key(ino), meta.Extents.Key(ino))
		}
	}
	return keys
}

func appendCommit(keys [][]byte, c *meta.Commit) [][]byte {
	for i := range c.Chunks {
		keys = append(keys, chunkKey(c.Chunks[i].Chunk))
	}
	for i := range c.Inodes {
		keys = append(keys, meta.Inodes.Key(c.Inodes[i].Ino))
	}
	for _, names := range [][]meta.Dentry{c.Removed, c.Dentries} {
		for i := range names {
			keys = append(keys, meta.DentryKey(names[i].Parent, names[i].Name))
		}
	}
	for _, k := range c.Cut {
		keys = append(keys, k.Key())
	}
	for i := range c.Extents {
		e := &c.Extents[i]
		keys = append(keys, meta.ExtentKey{Ino: e.Ino, Off: e.Off}.Key(), chunkKey(e.Chunk))
	}
	for _, attrs := range [][]meta.Xattr{c.Xattrs, c.Unset} {
		for i := range attrs {
			keys = append(keys, meta.XattrKey(attrs[i].Ino, attrs[i].Name))
		}
	}
	return keys
}
