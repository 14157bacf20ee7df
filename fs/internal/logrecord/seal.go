package logrecord

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

const (
	// No chunk has this block size, so no chunk has the key of a record.
	noBlockSize = 0
	// A key seals records whose numbers differ only in so many low bits.
	bitsPerKey = 16
)

// Keys describes the keys of a volume.
type Keys struct {
	VID   [16]byte // the first half of the volume's id
	Suite uint8
	Epoch func() uint32 // of the key for writing
	Find  func(d, e uint32) (*seal.Keys, error)
}

// Sealer seals and opens records. It is not safe for concurrent use.
type Sealer struct {
	Keys
	header seal.Header
	key    *seal.Chunk // of header
	isOwn  bool        // this Sealer has chosen the header
}

// Seal appends a record with these entries to dst. No two calls may have the same number.
func (s *Sealer) Seal(dst []byte, number uint64, entries []byte) ([]byte, error) {
	group, epoch := lcfs.ChunkID(number>>bitsPerKey), s.Epoch()
	if !s.isOwn || s.header.Chunk != group || s.header.E != epoch {
		err := s.useHeader(seal.Header{Chunk: group, E: epoch, Suite: s.Suite, Salt: lcfs.NewSalt(), VID: s.VID})
		if err != nil {
			return nil, err
		}
		s.isOwn = true
	}
	return s.key.Seal(s.header.Append(dst), uint32(number), lcfs.FID{}, 0, entries), nil
}

// Open returns the entries of a record. Kinds: Corrupt if the record is damaged; NotPermitted if it
// belongs to another volume; VersionMismatch.
func (s *Sealer) Open(number uint64, sealed []byte) ([]Entry, error) {
	const op = "open a record of the sync log"
	h, err := seal.ParseHeader(sealed)
	switch {
	case err != nil:
		return nil, err
	case h.VID != s.VID:
		return nil, lcfs.Errorf(op, lcfs.NotPermitted, "it has synced writes of another volume").
			WithRemedy("mount that volume first")
	case h.Chunk != lcfs.ChunkID(number>>bitsPerKey):
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "it has another number")
	case s.key == nil || h != s.header:
		if err := s.useHeader(h); err != nil {
			return nil, err
		}
	}
	entries, err := s.key.Open(nil, sealed[lcfs.ChunkHeaderSize:], uint32(number), lcfs.FID{}, 0)
	if err != nil {
		return nil, err
	}
	return ParseEntries(entries)
}

func (s *Sealer) useHeader(h seal.Header) error {
	keys, err := s.Find(h.D, h.E)
	if err != nil {
		return err
	}
	key, err := keys.Chunk(h, noBlockSize)
	if err == nil {
		s.header, s.key, s.isOwn = h, key, false
	}
	return err
}
