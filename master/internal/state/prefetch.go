package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// If the state is larger than memory, some rows are only on disk. Commands read their rows one by
// one under Machine.mu, so a cache miss would block all readers. Apply therefore prefetches the
// rows of a batch in parallel and without the lock. Prefetching affects only speed.

// prefetchFor prefetches the rows that the commands will read.
func (m *Machine) prefetchFor(entries []parsedEntry) {
	m.prefetchRows(func() (keys [][]byte) {
		for i := range entries {
			keys = appendKeysOfCommand(keys, entries[i].Cmd)
		}
		return m.appendOldRowKeys(keys)
	})
}

// appendOldRowKeys appends the keys of the notes and old rows that a change of these rows reads.
func (m *Machine) appendOldRowKeys(keys [][]byte) [][]byte {
	m.mu.RLock()
	latest := m.totals.Latest
	m.mu.RUnlock()
	if latest == 0 {
		return keys
	}
	for _, key := range keys {
		if isVolumeKey(key) {
			keys = append(keys, notesKey(key), oldRowKey(latest, key))
		}
	}
	return keys
}

// PrefetchInodes prefetches the records of inodes that may lie far apart in the store.
func (m *Machine) PrefetchInodes(inos []lcfs.Ino) {
	m.prefetchRows(func() [][]byte {
		keys := make([][]byte, len(inos))
		for i, ino := range inos {
			keys[i] = meta.Inodes.Key(ino)
		}
		return keys
	})
}

// prefetchRows prefetches rows, unless the whole store fits into memory.
func (m *Machine) prefetchRows(rows func() [][]byte) {
	m.mu.RLock()
	s := m.store
	m.mu.RUnlock()
	if s.Size() <= availableMemory()/2 {
		return
	}
	s.PrefetchPages(rows())
}

// appendKeysOfCommand appends the keys of the rows that a command names.
func appendKeysOfCommand(keys [][]byte, cmd Command) [][]byte {
	chunk := func(id lcfs.ChunkID) { keys = append(keys, chunkKey(id)) }
	switch k := cmd.(type) {
	case *SessionCommand:
		return appendKeysOfCommand(keys, k.Body)
	case *Commit:
		if k.parsed != nil {
			return appendKeysOfCommit(keys, k.parsed)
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

func appendKeysOfCommit(keys [][]byte, c *meta.Commit) [][]byte {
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
