package slots

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"lcfs/pkg/lcfs"
)

// The window also limits the decoder's own buffers.
var decoder = sync.OnceValue(func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(lcfs.BlockSize),
		zstd.WithDecoderMaxMemory(lcfs.BlockSize), zstd.WithDecoderConcurrency(Workers()))
	if err != nil {
		panic(err) // the options are constants
	}
	return d
})

// Expand fills block, which has at most lcfs.BlockSize bytes, from its opened slot. The two may
// overlap. Expand may overwrite block up to its capacity, and is faster with 16 spare bytes.
func Expand(block, slot []byte) error {
	if len(slot) == len(block) {
		copy(block, slot)
		return nil
	}
	if len(slot) < lengthSize || len(slot) > len(block) {
		return fmt.Errorf("a slot of %d bytes does not fit a block of %d", len(slot), len(block))
	}
	end := lengthSize + int(binary.BigEndian.Uint16(slot))
	if end > len(slot) {
		return errors.New("the frame is longer than its slot")
	}
	if !isOneBlock(slot[lengthSize:end], len(block)) {
		return fmt.Errorf("the slot has no frame with one block of %d bytes", len(block))
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	plain, err := decoder().DecodeAll(append(s.frame[:0], slot[lengthSize:end]...), block[:0])
	if err == nil && (len(plain) != len(block) || &plain[0] != &block[0]) {
		err = fmt.Errorf("the frame has %d bytes instead of %d", len(plain), len(block))
	}
	return err
}

// isOneBlock reports whether frame is exactly one zstd frame with one block, and claims this size.
// The decoder checks its limits only after each block, so a further one would make it allocate.
func isOneBlock(frame []byte, size int) bool {
	const blockHeader = 3
	var h zstd.Header
	return h.Decode(frame) == nil && h.HasFCS && h.FrameContentSize == uint64(size) && h.FirstBlock.Last &&
		h.HeaderSize+blockHeader+h.FirstBlock.CompressedSize == len(frame)
}
