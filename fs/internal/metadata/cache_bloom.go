package metadata

import "hash/maphash"

// bloomFilter recognises most names that a directory does not have, so a program can create files
// in a vast directory without a request for each name. It takes one or two bytes for each name that
// the directory has or had. It is a chain of Bloom filters, each twice as large as the previous
// one.
type bloomFilter struct {
	seed  maphash.Seed
	parts [][]uint64
	room  int // names that still fit into the last part, at 8 bits each
}

const (
	sieveFirst  = 1 << 17 // names in the first part
	sieveProbes = 4
)

func newBloomFilter(names map[string]entry) *bloomFilter {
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
		at, bit := bitPosition(part, h)
		part[at] |= bit
		h = nextHash(h)
	}
}

// mayContain returns false only for names that were never added.
func (s *bloomFilter) mayContain(name string) bool {
	first := maphash.String(s.seed, name)
	for _, part := range s.parts {
		missing := false
		for h, i := first, 0; i < sieveProbes && !missing; i++ {
			at, bit := bitPosition(part, h)
			missing = part[at]&bit == 0
			h = nextHash(h)
		}
		if !missing {
			return true
		}
	}
	return false
}

// bitPosition returns the word and bit of a hash in a part, whose length is a power of two.
func bitPosition(part []uint64, h uint64) (at int, bit uint64) {
	return int(h >> 6 % uint64(len(part))), 1 << (h % 64)
}

// nextHash derives the next hash from h.
func nextHash(h uint64) uint64 {
	h *= 0x9e3779b97f4a7c15
	return h ^ h>>32
}
