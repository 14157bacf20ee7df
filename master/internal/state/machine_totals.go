package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// totals holds the state's totals and positions. Each frozen generation stores them as the row
// tTotals.
type totals struct {
	Applied   uint64
	NextRange uint64 // number of the next inode range
	NextChunk uint64 // counter of the next chunk id; 0 before Init
	Sum       uint64 // over all changes of rows so far
	Mark      StateChecksum
	Counters  Counters
	format    uint8 // version of the row

	// From format snapshotFormat on.
	Latest    uint64 // the newest snapshot that is not dropped; 0: none
	Snapshots uint64 // the greatest snapshot number so far
	Kept      int64  // bytes in chunks that only snapshots have

	// From format indexedFormat on.
	Indexed     lcfs.ChunkID   // chunks up to this one are in the indexes of chunk_index.go
	UsesTo      meta.ExtentKey // extents up to this one are counted in tUses
	Transitions uint64         // rows in tTransition

	// From format projectFormat on.
	Projects uint64 // rows in tProject

	// From format metadataFormat on.
	Counted string // the metadata of projects includes the volume's rows up to this key

	// From format editsFormat on.
	EditsFrom uint64 // snapshots from this number on have edits; 0 before WithEdits
	touches   bool   // the cluster has WithTouches
	recent    bool   // the cluster has WithRecent
}

// StateChecksum is the sum over all changes of rows up to a log entry. The state stores one every
// markEvery entries, because masters of the first release compare them.
type StateChecksum struct{ Index, Sum uint64 }

const markEvery = 4096

func (k *StateChecksum) fields(c *codec) {
	u64Field(c, &k.Index)
	u64Field(c, &k.Sum)
}

func (s *totals) isInitialized() bool { return s.NextChunk > 0 }

func (s *totals) fields(c *codec) {
	u64Field(c, &s.Applied)
	u64Field(c, &s.NextRange)
	u64Field(c, &s.NextChunk)
	u64Field(c, &s.Sum)
	s.Mark.fields(c)
	s.Counters.fields(c)
	if s.format >= snapshotFormat {
		u64Field(c, &s.Latest)
		u64Field(c, &s.Snapshots)
		u64Field(c, &s.Kept)
	}
	if s.format >= indexedFormat {
		u64Field(c, &s.Indexed)
		u64Field(c, &s.UsesTo.Ino)
		u64Field(c, &s.UsesTo.Off)
		u64Field(c, &s.Transitions)
	}
	if s.format >= projectFormat {
		u64Field(c, &s.Projects)
	}
	if s.format >= metadataFormat {
		stringField(c, &s.Counted)
	}
}

// Formats of the row tTotals after the first. An older master would leave rows that it does not
// know unchanged, also while it leads; the format keeps it from opening such a state. Released
// masters leave all these formats behind, and a replay of the log passes through them
// (docs/internals/FORMATS.md).
const (
	versionedFormat = 2 // the row tClusterVersion exists
	snapshotFormat  = 3 // a snapshot exists or has existed
	indexedFormat   = 4 // the indexes of chunk_index.go exist or are being built
	codedFormat     = 5 // a chunk has or has had a shard
	projectFormat   = 6 // a project exists or has existed
	backupFormat    = 7 // a backup has had a row, or a chunk has been ForMoves
	metadataFormat  = 8 // the metadata of projects is counted, or is being counted
	volumeFormat    = 9 // a further volume exists or has existed
)

// editsFormat wraps a row of another format: this byte and EditsFrom come first. Each of the other
// formats switches on the work of all before it, and most clusters with edits have no volumes.
// touchesFormat and recentFormat do the same from WithTouches and WithRecent on.
const (
	editsFormat   = 10
	touchesFormat = 11
	recentFormat  = 12
)

func (s *totals) encode() []byte {
	b := encodeRecord(nil, s)
	b[0] = max(b[0], s.format)
	if s.EditsFrom != 0 {
		b = append(be.AppendUint64([]byte{editsFormat}, s.EditsFrom), b...)
	}
	if s.touches {
		b[0] = touchesFormat
	}
	if s.recent {
		b[0] = recentFormat
	}
	return b
}

// isWrapped reports whether the row tTotals has editsFormat, or a later format that this master
// knows.
func isWrapped(b []byte) bool {
	if len(b) <= 1+8 || b[0] < editsFormat || b[0] > recentFormat {
		return false
	}
	return b[0] == editsFormat || be.Uint64(b[1:]) != 0
}

func parseTotals(b []byte) (s totals, err error) {
	if isWrapped(b) {
		s.touches, s.recent = b[0] >= touchesFormat, b[0] >= recentFormat
		s.EditsFrom, b = be.Uint64(b[1:]), b[1+8:]
	}
	if len(b) > 0 && b[0] > version && b[0] <= volumeFormat {
		s.format = b[0]
		b = append([]byte{version}, b[1:]...)
	}
	err = decodeRecord(b, &s)
	return s, err
}
