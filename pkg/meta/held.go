package meta

import (
	"crypto/sha256"
	"encoding/binary"

	"lcfs/pkg/lcfs"
)

const rangeBits = 14

// RangeOf returns the number of the range of 2^14 ids that contains a chunk. Masters and
// chunkservers compare their lists of replicas range by range.
func RangeOf(id lcfs.ChunkID) uint64 { return uint64(id) >> rangeBits }

// RangeStart returns the first chunk id of a range.
func RangeStart(r uint64) lcfs.ChunkID { return lcfs.ChunkID(r << rangeBits) }

// ReplicaSum returns the value that a finalized replica adds to the checksum of its range. Sums
// wrap around, so replicas may come in any order.
func ReplicaSum(id lcfs.ChunkID, epoch lcfs.Epoch, length uint32, root lcfs.Hash) uint64 {
	var b [8 + 8 + 4 + len(root)]byte
	binary.BigEndian.PutUint64(b[:], uint64(id))
	binary.BigEndian.PutUint64(b[8:], uint64(epoch))
	binary.BigEndian.PutUint32(b[16:], length)
	copy(b[20:], root[:])
	sum := sha256.Sum256(b[:])
	return binary.BigEndian.Uint64(sum[:])
}

// ShardSum turns a ReplicaSum into the value for a replica that is this shard (erasure.Shard). It
// leaves the value of a whole replica as it is.
func ShardSum(sum uint64, shard uint8) uint64 { return sum * (2*uint64(shard) + 1) }
