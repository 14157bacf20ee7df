package boltstore

import (
	"errors"
	"hash/crc32"
	"os"

	"lcfs/pkg/disk"
)

// SumsSuffix ends the name of the file in which a closed store keeps the checksums of its pages.
// Releases up to 0.5 keep a mark of their own under this name. They remove the file when they
// start, and do not take it for their mark.
const SumsSuffix = ".closed"

// The file is a version u8, the transaction u64, its root page u64, a u32 for each page, and the
// CRC-32C of all that.
const (
	sumsVersion = 1
	sumsHead    = 1 + 8 + 8
)

// SaveSums writes the checksums of all pages beside the store, so that the next Open need not read
// the rows. A later Write makes the saved sums useless, but not harmful.
func (s *Store) SaveSums() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.IsDamaged() {
		return ErrDamaged
	}
	b := append(make([]byte, 0, sumsHead+4*len(s.links)+4), sumsVersion)
	b = be.AppendUint64(be.AppendUint64(b, s.sums.tx), s.sums.root)
	for id, sum := range s.sums.byPage {
		if s.links[id] == 0 {
			sum = 0
		}
		b = be.AppendUint32(b, sum)
	}
	return disk.Replace(s.file.Name()+SumsSuffix, be.AppendUint32(b, crc32.Checksum(b, castagnoli)))
}

// takeSavedSums returns the content of a store's file of sums, or nil, and removes that file. So a
// store whose damage has stopped the process gets a full check at the next Open. The removal needs
// no sync: Open commits a transaction, which outdates the sums.
func takeSavedSums(path string) ([]byte, error) {
	saved, _ := os.ReadFile(path + SumsSuffix) // Open can do without the sums
	if err := os.Remove(path + SumsSuffix); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return saved, nil
}

// parseSavedSums returns the sums by page, or nil unless they are intact and of the header's
// transaction.
func parseSavedSums(saved []byte, h header) []uint32 {
	if uint64(len(saved)) != sumsHead+4*h.pages+4 {
		return nil
	}
	end := len(saved) - 4
	isIntact := saved[0] == sumsVersion && crc32.Checksum(saved[:end], castagnoli) == be.Uint32(saved[end:])
	isCurrent := be.Uint64(saved[1:]) == h.tx && be.Uint64(saved[9:]) == h.root
	if !isIntact || !isCurrent {
		return nil
	}
	sums := make([]uint32, h.pages)
	for id := range sums {
		sums[id] = be.Uint32(saved[sumsHead+4*id:])
	}
	return sums
}
