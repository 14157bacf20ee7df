package logstore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// A segment is a header and frames, one frame for an entry. Integers are big-endian.
//
//	header (at 0, the rest of its 512 bytes is zero)
//	  0  8  "lcfs-log"
//	  8  4  version, 1
//	 12  4  zero
//	 16  8  number of the segment, also its file's name
//	 24  8  generation: random, drawn whenever a file becomes a segment, so that the old
//	        content of a re-used file is never taken for entries
//	 32  8  index of the first entry; entries of earlier segments from here on are void
//	 40  4  CRC-32C of the bytes before
//
//	frame (at a multiple of 8)
//	  0  4  CRC-32C of the rest of the frame without its padding
//	  4  4  length of the data
//	  8  8  generation
//	 16  8  index
//	 24  8  term
//	 32  4  offset of the first frame of its batch: one write, one sync
//	 36  1  type, as raft numbers them
//	 37  3  zero
//	 40     data, padded with zeros to a multiple of 8
const (
	segmentMagic   = "lcfs-log"
	segmentVersion = 1
	segmentHeader  = 512
	frameHeader    = 40
	// most bytes of data; far above lcfs.MaxCommand, for configurations and later formats
	maxEntry = 16 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func frameSize(data int) int { return (frameHeader + data + 7) &^ 7 }

// header is the content of a segment's header.
type header struct{ number, generation, first uint64 }

func (h header) encode() []byte {
	p := make([]byte, segmentHeader)
	copy(p, segmentMagic)
	binary.BigEndian.PutUint32(p[8:], segmentVersion)
	binary.BigEndian.PutUint64(p[16:], h.number)
	binary.BigEndian.PutUint64(p[24:], h.generation)
	binary.BigEndian.PutUint64(p[32:], h.first)
	binary.BigEndian.PutUint32(p[40:], crc32.Checksum(p[:40], castagnoli))
	return p
}

// decodeHeader reads a segment's header. version is 0 if p is not a valid header.
func decodeHeader(p []byte) (h header, version uint32) {
	if len(p) < segmentHeader || string(p[:8]) != segmentMagic ||
		binary.BigEndian.Uint32(p[40:]) != crc32.Checksum(p[:40], castagnoli) {
		return header{}, 0
	}
	return header{binary.BigEndian.Uint64(p[16:]), binary.BigEndian.Uint64(p[24:]), binary.BigEndian.Uint64(p[32:])},
		binary.BigEndian.Uint32(p[8:])
}

// appendFrame appends e as a frame of the segment with that generation.
func appendFrame(p []byte, e *raft.Log, generation uint64, batch uint32) []byte {
	start, size := len(p), frameSize(len(e.Data))
	p = append(p, make([]byte, frameHeader)...)
	h := p[start:]
	binary.BigEndian.PutUint32(h[4:], uint32(len(e.Data)))
	binary.BigEndian.PutUint64(h[8:], generation)
	binary.BigEndian.PutUint64(h[16:], e.Index)
	binary.BigEndian.PutUint64(h[24:], e.Term)
	binary.BigEndian.PutUint32(h[32:], batch)
	h[36] = byte(e.Type)
	p = append(p, e.Data...)
	binary.BigEndian.PutUint32(p[start:], crc32.Checksum(p[start+4:], castagnoli))
	return append(p, make([]byte, size-frameHeader-len(e.Data))...)
}

// dataLength returns the length that the frame at p claims; ok is false if p does not begin with a
// frame of that generation.
func dataLength(p []byte, generation uint64) (n int, ok bool) {
	if len(p) < frameHeader || binary.BigEndian.Uint64(p[8:]) != generation {
		return 0, false
	}
	length := binary.BigEndian.Uint32(p[4:])
	return int(length), length <= maxEntry
}

// decodeFrame reads the frame at the start of p into e, whose Data then lies in p. ok is false for
// anything but a whole frame of that generation.
func decodeFrame(p []byte, generation uint64, e *raft.Log) (batch uint32, ok bool) {
	n, ok := dataLength(p, generation)
	if !ok || len(p) < frameHeader+n || binary.BigEndian.Uint32(p) != crc32.Checksum(p[4:frameHeader+n], castagnoli) {
		return 0, false
	}
	*e = raft.Log{
		Index: binary.BigEndian.Uint64(p[16:]),
		Term:  binary.BigEndian.Uint64(p[24:]),
		Type:  raft.LogType(p[36]),
		Data:  p[frameHeader : frameHeader+n : frameHeader+n],
	}
	return binary.BigEndian.Uint32(p[32:]), true
}
