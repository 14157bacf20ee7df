package seal

import (
	"encoding/binary"
	"math/bits"

	"lcfs/pkg/lcfs"
)

// Digest stands for a set of rows: the sum of their items modulo 2^256. Add and Sub add and remove
// rows, in any order. The zero Digest stands for no rows.
//
// A Digest must stay secret from anyone without the keys: an attacker who knows it can search for
// other rows with the same sum.
type Digest [32]byte

// The kinds of rows in digests. Their numbers are in the formats.
const (
	ItemDentry uint8 = 1 // container: the directory
	ItemExtent uint8 = 2 // container: the file
	ItemWindow uint8 = 3 // (index, v) of a window behind the first; container: the file
	ItemXattr  uint8 = 4 // container: the inode
)

// Add puts x into d.
func (d *Digest) Add(x Digest) {
	var c uint64
	for i := 24; i >= 0; i -= 8 {
		var w uint64
		w, c = bits.Add64(binary.BigEndian.Uint64(d[i:]), binary.BigEndian.Uint64(x[i:]), c)
		binary.BigEndian.PutUint64(d[i:], w)
	}
}

// Sub takes x out of d.
func (d *Digest) Sub(x Digest) {
	var c uint64
	for i := 24; i >= 0; i -= 8 {
		var w uint64
		w, c = bits.Sub64(binary.BigEndian.Uint64(d[i:]), binary.BigEndian.Uint64(x[i:]), c)
		binary.BigEndian.PutUint64(d[i:], w)
	}
}

// Item returns the value that a row adds to the digest of its container. row is the row's
// authenticated encoding, key included.
func (k *Keys) Item(kind uint8, container lcfs.FID, row []byte) Digest {
	s := k.getScratch()
	defer k.putScratch(s)
	var head [17]byte
	head[0] = kind
	copy(head[1:], container[:])
	return *s.mac(s.set, labelItem, head[:], row, nil)
}
