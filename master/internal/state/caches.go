package state

import (
	"slices"
	"sort"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// recentWindows remembers which windows of files changed recently, so that a mount that has cached
// a large file need not read all its window records again. This cache is not replicated: it differs
// between masters, starts empty and evicts entries. The mount checks the result against the digest
// in the inode's record, and reads all windows if some are missing.
type recentWindows struct {
	// The changes by inode, in the order of versions. New changes go to the first map. Once that
	// has maxRecent changes, it replaces the second map.
	files [2]map[lcfs.Ino][]windowChange
	n     int // in the first
}

const maxRecent = 1 << 16

type windowChange struct {
	v     uint64 // of the inode, with this change
	index uint32
}

// recordCommit remembers the windows that a commit has changed.
func (l *recentWindows) recordCommit(c *meta.Commit) {
	if len(c.Windows) == 0 {
		return
	}
	if l.n >= maxRecent || l.files[0] == nil {
		l.files[0], l.files[1], l.n = map[lcfs.Ino][]windowChange{}, l.files[0], 0
	}
	versions := make(map[lcfs.Ino]uint64, len(c.Inodes))
	for i := range c.Inodes {
		versions[c.Inodes[i].Ino] = c.Inodes[i].V
	}
	for _, w := range c.Windows {
		l.files[0][w.Ino] = append(l.files[0][w.Ino], windowChange{versions[w.Ino], w.Index})
	}
	l.n += len(c.Windows)
}

// changedSince returns, in order, the windows of a file from index from on that changed after
// version v.
func (l *recentWindows) changedSince(ino lcfs.Ino, v uint64, from uint32) (list []uint32) {
	for _, file := range l.files {
		for _, c := range slices.Backward(file[ino]) {
			if c.v <= v {
				break
			}
			if c.index >= from {
				list = append(list, c.index)
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// readChangedSince returns the records of at most MaxList of the windows that changedSince lists.
func (l *recentWindows) readChangedSince(v *View, ino lcfs.Ino, since uint64, from uint32) (windows []meta.Window) {
	list := l.changedSince(ino, since, from)
	for _, i := range list[:min(len(list), MaxList)] {
		if w, ok := v.Window(ino, i); ok {
			windows = append(windows, w)
		}
	}
	return windows
}

// recentChecksums holds the checksum of the state after each recent command. Masters compare their
// checksums at an entry that all of them have applied.
type recentChecksums struct {
	marks []StateChecksum // a ring once it is full; the oldest is at next
	next  int
}

const keptSums = 1 << 16 // 1 MiB

func (s *recentChecksums) add(m StateChecksum) {
	if len(s.marks) < keptSums {
		s.marks = append(s.marks, m)
		return
	}
	s.marks[s.next] = m
	s.next = (s.next + 1) % len(s.marks)
}

// newestUpTo returns the newest checksum at or before a log index.
func (s *recentChecksums) newestUpTo(index uint64) (m StateChecksum, known bool) {
	at := func(i int) *StateChecksum { return &s.marks[(s.next+i)%len(s.marks)] }
	n := sort.Search(len(s.marks), func(i int) bool { return at(i).Index > index })
	if n == 0 {
		return StateChecksum{}, false
	}
	return *at(n - 1), true
}

// Sum implements consensus.Machine.
func (m *Machine) Sum(index uint64) (at, sum uint64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	at = min(index, m.totals.Applied)
	mark, known := m.checksums.newestUpTo(at)
	if !known {
		return 0, 0
	}
	return at, mark.Sum
}

// bytesWritten counts the bytes that commits have added to the replicas on each server since this
// master started. It is not replicated. A chunkserver reports its free space only now and then, so
// the leader also needs the bytes written since the last report.
type bytesWritten map[lcfs.ServerID]int64

func (w *bytesWritten) addChunkBytes(c *Chunk, bytes uint32) {
	if *w == nil {
		*w = bytesWritten{}
	}
	for i := range c.Replicas {
		(*w)[c.Replicas[i].Server] += int64(bytes)
	}
}

// BytesWritten returns a running count of the bytes that commits have added to the replicas on a
// server. Only the difference between two results has a meaning.
func (v *View) BytesWritten(id lcfs.ServerID) int64 { return v.r.m.written[id] }
