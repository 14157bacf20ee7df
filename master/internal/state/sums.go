package state

import "sort"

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
