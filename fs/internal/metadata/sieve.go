package metadata

import "hash/maphash"

// sieve tells of most names that a directory does not have them, in a byte or two for each that it
// has or had: who makes files in a vast directory need not ask the masters whether a name is free.
// It is a chain of Bloom filters, each twice as large as the one before.
type bloomFilter struct {
	seed  maphash.Seed
	parts [][]uint64
	room  int // for names in the last part, with 8 bits each
}

const (
	sieveFirst  = 1 << 17 // names in the first part
	sieveProbes = 4
)

func newSieve(names map[string]entry) *bloomFilter {
	s := &bloomFilter{seed: maphash.MakeSeed()}
	for name, e := range names {
		if e.Ino != 0 {
			s.add(name)
		}
	}
	return s
}

func (s *bloomFilter) add(name string) {
	if s.room == 0 {
		s.room = sieveFirst << len(s.parts)
		s.parts = append(s.parts, make([]uint64, s.room/8))
	}
	s.room--
	part, h := s.parts[len(s.parts)-1], maphash.String(s.seed, name)
	for range sieveProbes {
		at, bit := place(part, h)
		part[at] |= bit
		h = again(h)
	}
}

// has is false only for names that were never added.
func (s *bloomFilter) has(name string) bool {
	first := maphash.String(s.seed, name)
	for _, part := range s.parts {
		missing := false
		for h, i := first, 0; i < sieveProbes && !missing; i++ {
			at, bit := place(part, h)
			missing = part[at]&bit == 0
			h = again(h)
		}
		if !missing {
			return true
		}
	}
	return false
}

// place returns where the bit of a hash is in a part, whose length is a power of two.
func place(part []uint64, h uint64) (at int, bit uint64) {
	return int(h >> 6 % uint64(len(part))), 1 << (h % 64)
}

// again makes another hash of one.
func again(h uint64) uint64 {
	h *= 0x9e3779b97f4a7c15
	return h ^ h>>32
}
