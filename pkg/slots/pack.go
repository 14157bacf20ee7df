package slots

import (
	"encoding/binary"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"lcfs/pkg/lcfs"
)

const (
	// Step is the unit of slot sizes, in bytes. A block of this size or less cannot shrink.
	Step = 1 << 10

	extentPrice = 32 << 10 // bytes that a further piece has to save
	lengthSize  = 2        // bytes of a slot before its frame

	// After maxMisses blocks in a row without gain, Pack tries only one block in sampleEvery.
	maxMisses   = 3
	sampleEvery = 16
)

// Workers returns how many goroutines can compress, or expand, at once.
func Workers() int { return min(runtime.GOMAXPROCS(0), 16) }

var encoder = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
		zstd.WithWindowSize(lcfs.BlockSize), zstd.WithEncoderConcurrency(Workers()))
	if err != nil {
		panic(err) // the options are constants
	}
	return e
})

// scratch has room for one block, and for its frame.
type scratch struct {
	block [lcfs.BlockSize]byte
	frame [lcfs.BlockSize + Step]byte
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// Piece is a number of consecutive blocks that become one extent.
type Piece struct {
	Parts [][]byte // the plain bytes
	Slot  int      // bytes; 0: the piece is not compressed
	// Contents has the beginning of each block's slot. Zeros fill the rest.
	Contents [][]byte
}

// block is one block of the bytes that Pack has got.
type block struct {
	parts   [][]byte
	size    int
	tried   bool
	content []byte // the length and the frame; nil unless they are shorter than size
}

// Pack compresses the bytes in parts, and returns the pieces that take the least room. With single,
// it returns one piece. The pieces refer to the memory of parts.
func Pack(parts [][]byte, single bool) []Piece {
	blocks := splitIntoBlocks(parts)
	if !compressBlocks(blocks) {
		return []Piece{{Parts: parts}}
	}
	price := extentPrice
	if single {
		price = lcfs.WindowSize
	}
	return divideBlocks(blocks, price)
}

func splitIntoBlocks(parts [][]byte) (blocks []block) {
	for _, p := range parts {
		for len(p) > 0 {
			if len(blocks) == 0 || blocks[len(blocks)-1].size == lcfs.BlockSize {
				blocks = append(blocks, block{})
			}
			b := &blocks[len(blocks)-1]
			n := min(len(p), lcfs.BlockSize-b.size)
			b.parts, b.size, p = append(b.parts, p[:n]), b.size+n, p[n:]
		}
	}
	return blocks
}

// compressBlocks reports whether any block gains. It only samples a stretch that does not shrink,
// and goes back from a sample that does.
func compressBlocks(blocks []block) (gains bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	misses := 0
	for i := range blocks {
		if misses++; misses > maxMisses && i%sampleEvery != sampleEvery-1 || !blocks[i].compress(s) {
			continue
		}
		for k := i - 1; k >= 0 && !blocks[k].tried && blocks[k].compress(s); k-- {
		}
		misses, gains = 0, true
	}
	return gains
}

// compress reports whether the block shrinks by an eighth.
func (b *block) compress(s *scratch) bool {
	if b.tried = true; b.size <= Step {
		return false
	}
	plain := b.parts[0]
	if len(b.parts) > 1 {
		plain = s.block[:0]
		for _, p := range b.parts {
			plain = append(plain, p...)
		}
	}
	content := encoder().EncodeAll(plain, s.frame[:lengthSize])
	if len(content) > b.size-b.size/8 || !isOneBlock(content[lengthSize:], b.size) {
		return false
	}
	binary.BigEndian.PutUint16(content, uint16(len(content)-lengthSize))
	b.content = slices.Clone(content)
	return true
}

// neededSlot returns the smallest slot that takes the block.
func (b *block) neededSlot() int {
	n := b.size
	if b.content != nil {
		n = len(b.content)
	}
	return (n + Step - 1) / Step * Step
}

// divideBlocks returns the cheapest pieces, if each costs price beside its bytes.
func divideBlocks(blocks []block, price int) (pieces []Piece) {
	type choice struct{ cost, from, slot int } // for the blocks before an index: their last piece
	best := make([]choice, len(blocks)+1)
	for end := 1; end <= len(blocks); end++ {
		largest, plain := 0, 0
		for from := end - 1; from >= 0; from-- {
			largest, plain = max(largest, blocks[from].neededSlot()), plain+blocks[from].size
			slot, size := largest, (end-1-from)*largest+min(largest, blocks[end-1].size)
			if size > plain-plain/8 || slot >= blocks[from].size {
				slot, size = 0, plain
			}
			if cost := best[from].cost + size + price; from == end-1 || cost <= best[end].cost {
				best[end] = choice{cost, from, slot}
			}
		}
	}
	for end := len(blocks); end > 0; end = best[end].from {
		pieces = append(pieces, newPiece(blocks[best[end].from:end], best[end].slot))
	}
	slices.Reverse(pieces)
	return pieces
}

func newPiece(blocks []block, slot int) Piece {
	p := Piece{Slot: slot}
	for _, b := range blocks {
		switch p.Parts = append(p.Parts, b.parts...); {
		case slot == 0:
		case b.size <= slot:
			p.Contents = append(p.Contents, slices.Concat(b.parts...))
		default:
			p.Contents = append(p.Contents, b.content)
		}
	}
	return p
}
