package synclog

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"lcfs/pkg/disk"
)

// docs/internals/FORMATS.md describes these bytes.

const (
	ringSize = 32 << 20

	trailerSize    = 8 + 8 + 2 + 2 + 4 // floor, number, index, count, checksum
	payloadSize    = disk.SectorSize - trailerSize
	summedSize     = disk.SectorSize - 4
	sectorsPerPage = pageSize / disk.SectorSize
	pageSize       = 4096 // a record fills whole pages, so that a write of it touches no other record
	leastPages     = 2    // of a record, so that the loss of one page does not lower the floor
)

var (
	order      = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Record is a record that counts.
type Record struct {
	Number uint64
	Sealed []byte
}

// trailer is the end of a sector.
type trailer struct {
	floor, number uint64
	index, count  int // of the record's sectors
}

// appendSectors appends the sectors of a record to dst.
func appendSectors(dst []byte, floor uint64, r Record) []byte {
	var length [4]byte
	order.PutUint32(length[:], uint32(len(r.Sealed)))
	count := (len(length) + len(r.Sealed) + payloadSize - 1) / payloadSize
	count = max((count+sectorsPerPage-1)/sectorsPerPage, leastPages) * sectorsPerPage
	head, rest := length[:], r.Sealed
	for index := range count {
		start := len(dst)
		n := min(len(rest), payloadSize-len(head))
		dst = append(append(dst, head...), rest[:n]...)
		dst = append(dst, make([]byte, start+payloadSize-len(dst))...)
		dst = appendTrailer(dst, trailer{floor, r.Number, index, count})
		head, rest = nil, rest[n:]
	}
	return dst
}

// appendTrailer completes the sector whose payload ends dst.
func appendTrailer(dst []byte, t trailer) []byte {
	start := len(dst) - payloadSize
	dst = order.AppendUint64(order.AppendUint64(dst, t.floor), t.number)
	dst = order.AppendUint16(order.AppendUint16(dst, uint16(t.index)), uint16(t.count))
	return order.AppendUint32(dst, checksum(dst[start:]))
}

// blankSector fills a new ring. With zeros, a sector that the disk has erased would look unused.
var blankSector = appendTrailer(make([]byte, payloadSize), trailer{count: 1})

func checksum(sector []byte) uint32 { return crc32.Checksum(sector[:summedSize], castagnoli) }

// parseTrailer returns the trailer of a sector, and whether the sector is intact.
func parseTrailer(sector []byte) (t trailer, isIntact bool) {
	b := sector[payloadSize:]
	t = trailer{floor: order.Uint64(b), number: order.Uint64(b[8:]),
		index: int(order.Uint16(b[16:])), count: int(order.Uint16(b[18:]))}
	hasChecksum := order.Uint32(sector[summedSize:]) == checksum(sector)
	return t, hasChecksum && t.index < t.count && t.number < 1<<62
}

// ringContent is the result of reading a ring.
type ringContent struct {
	records   []Record // that count and are complete, oldest first
	newest    uint64   // the greatest number in any sector
	isDamaged bool     // a record that counts may be missing
}

// parseRing finds the records that count. The newest record may lack sectors, as the power may have
// failed in its write. A disk writes a sector whole, so a wrong checksum is always damage.
func parseRing(ring []byte) (c ringContent) {
	var floor uint64
	starts := map[uint64]int{} // of records, by their numbers
	for at := 0; at+disk.SectorSize <= len(ring); at += disk.SectorSize {
		t, isIntact := parseTrailer(ring[at:])
		if !isIntact {
			c.isDamaged = true
			continue
		}
		c.newest, floor = max(c.newest, t.number), max(floor, t.floor)
		if t.index == 0 {
			starts[t.number] = at
		}
	}
	if c.newest == 0 || floor > c.newest {
		return c
	}
	var numbers []uint64
	for number := range starts {
		if number >= floor {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	missing := c.newest - floor // of the records before the newest one
	for _, number := range numbers {
		sealed, isComplete := joinSectors(ring[starts[number]:])
		if !isComplete {
			continue
		}
		c.records = append(c.records, Record{number, sealed})
		if number < c.newest {
			missing--
		}
	}
	c.isDamaged = c.isDamaged || missing > 0
	return c
}

// joinSectors returns the content of the record whose first sector begins b.
func joinSectors(b []byte) (sealed []byte, isComplete bool) {
	want, _ := parseTrailer(b)
	if want.count*disk.SectorSize > len(b) {
		return nil, false
	}
	for ; want.index < want.count; want.index++ {
		sector := b[want.index*disk.SectorSize:][:disk.SectorSize]
		if t, isIntact := parseTrailer(sector); !isIntact || t != want {
			return nil, false
		}
		sealed = append(sealed, sector[:payloadSize]...)
	}
	length, sealed := order.Uint32(sealed), sealed[4:]
	if int64(length) > int64(len(sealed)) {
		return nil, false
	}
	return sealed[:length], true
}
