package state

import (
	"cmp"
	"hash/crc32"

	"lcfs/master/internal/consensus"
)

// A segment is a run of rows, encoded as in a raft snapshot. The keys decide where segments end, so
// a changed row seldom changes more than its own segment. The sizes are no part of the format.
const (
	usualSegment   = 64 << 10
	leastSegment   = usualSegment / 4
	largestSegment = usualSegment * 4 // and one row
)

// IsUsed reports whether a file or a snapshot has bytes in the chunk.
func (k *Chunk) IsUsed() bool { return k.Live != 0 || k.Kept != 0 }

// EachSegment cuts a result of Machine.Snapshot into segments. f gets each with the chunks among
// its rows, and may keep both. EachSegment returns the first error of f. Kind Corrupt: the
// state is damaged, and so may be the segments that f has got.
func EachSegment(snapshot consensus.Snapshot, f func(rows []byte, chunks []Chunk) error) (err error) {
	s, castagnoli := snapshot.(*stateSnapshot), crc32.MakeTable(crc32.Castagnoli)
	var rows []byte
	var chunks []Chunk
	damage := s.scanRows(func(key, val []byte) bool {
		if table(key[0]) == tChunk {
			chunks = append(chunks, mustParse(key, val, parseRecord[Chunk]))
		}
		before := len(rows)
		rows = be.AppendUint32(be.AppendUint16(rows, uint16(len(key))), uint32(len(val)))
		rows = append(append(rows, key...), val...)
		// A CRC is linear, and keys count upwards. The multiplication mixes its bits.
		lot := uint64(crc32.Checksum(key, castagnoli)) * 0x9e3779b97f4a7c15 >> 32 % (usualSegment - leastSegment)
		if len(rows) >= largestSegment || len(rows) >= leastSegment && lot < uint64(len(rows)-before) {
			err = f(rows, chunks)
			rows, chunks = make([]byte, 0, 2*usualSegment), nil
		}
		return err == nil
	})
	if err = cmp.Or(err, damage); err != nil || len(rows) == 0 {
		return err
	}
	return f(rows, chunks)
}
