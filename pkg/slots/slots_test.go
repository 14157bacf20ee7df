package slots_test

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/slots"
	"lcfs/test/harness"
)

const block = lcfs.BlockSize

// unpack stores and reads pieces as a mount does, and returns the bytes and their stored size.
func unpack(t *testing.T, pieces []slots.Piece) (plain []byte, stored int) {
	t.Helper()
	for i, p := range pieces {
		want := slices.Concat(p.Parts...)
		if i < len(pieces)-1 && len(want)%block != 0 || p.Slot%slots.Step != 0 || p.Slot >= min(block, len(want)) {
			t.Fatalf("piece %d has %d bytes, and slots of %d", i, len(want), p.Slot)
		}
		if p.Slot == 0 {
			plain, stored = append(plain, want...), stored+len(want)
			continue
		}
		before := stored
		for k, content := range p.Contents {
			got := make([]byte, min(block, len(want)-k*block))
			slot := make([]byte, min(len(got), p.Slot))
			if copy(slot, content) < len(content) {
				t.Fatalf("%d bytes do not fit a slot of %d", len(content), len(slot))
			}
			if err := slots.Expand(got, slot); err != nil {
				t.Fatal(err)
			}
			plain, stored = append(plain, got...), stored+len(slot)
		}
		if stored-before > len(want)-len(want)/8 {
			t.Fatalf("a compressed piece takes %d of %d bytes", stored-before, len(want))
		}
	}
	return plain, stored
}

func TestPackAndExpand(t *testing.T) {
	rnd := rand.New(rand.NewPCG(harness.Seed(t), 0))
	for round := range 200 {
		want := make([]byte, 1+rnd.IntN(1<<(8+rnd.IntN(13))))
		harness.FillMixed(rnd, want)
		parts := slices.Collect(slices.Chunk(want, 1+rnd.IntN(3*block)))
		pieces := slots.Pack(parts, round%4 == 0)
		if got, _ := unpack(t, pieces); !bytes.Equal(got, want) || round%4 == 0 && len(pieces) != 1 {
			t.Fatalf("round %d: %d bytes come back as %d, in %d pieces", round, len(want), len(got), len(pieces))
		}
	}
}

// TestPieces gives Pack blocks of text (t), zeros (0) and random bytes (r).
func TestPieces(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	for blocks, want := range map[string][]int{ // the blocks of each piece; negative: not compressed
		"rrrrrrrr":                         {-8},
		"tttt0ttt":                         {8}, // one block of zeros is not worth two extents
		"ttttrtttt":                        {4, -1, 4},
		"tttt0000000000000000":             {4, 16},
		"rrrrrrrrrrrrrrrrrrrrtttttttttttt": {-20, 12}, // the sample at block 31 leads back to block 20
		"rrrrrrrrrrrrrrrrrrrrttttttrrrrrr": {-32},     // no sample meets the text
	} {
		p := make([]byte, len(blocks)*block)
		fills := map[rune]func(*rand.Rand, []byte){'t': harness.FillText, 'r': harness.FillRandom}
		for i, kind := range blocks {
			if fill := fills[kind]; fill != nil {
				fill(rnd, p[i*block:][:block])
			}
		}
		var got []int
		for _, piece := range slots.Pack([][]byte{p}, false) {
			n := len(slices.Concat(piece.Parts...)) / block
			got = append(got, map[bool]int{true: n, false: -n}[piece.Slot != 0])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: pieces %v, want %v", blocks, got, want)
		}
	}
}

func slotOf(frames ...[]byte) []byte {
	all := slices.Concat(frames...)
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(all))), all...)
}

// forgeSlots returns slots that must not expand to a full block.
func forgeSlots(t testing.TB) map[string][]byte {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderCRC(false))
	if err != nil {
		t.Fatal(err)
	}
	frameOf := func(n int) []byte { return e.EncodeAll(make([]byte, n), nil) }
	// a frame that claims a full block, has a window of 2^log bytes, and repeats one byte in each
	// block
	repeating := func(log, blocks, size int) []byte {
		frame := []byte{0x28, 0xb5, 0x2f, 0xfd, 1 << 6, byte(log-10) << 3, 0, block>>8 - 1}
		for i := range blocks {
			header := size<<3 | 1<<1 | (i+1)/blocks
			frame = append(frame, byte(header), byte(header>>8), byte(header>>16), 'x')
		}
		return frame
	}
	if err := slots.Expand(make([]byte, block), slotOf(repeating(15, 1, block))); err != nil {
		t.Fatal("the forger's own frame is malformed:", err)
	}
	return map[string][]byte{
		"empty":                  {},
		"no frame":               slotOf(),
		"longer than its slot":   slotOf(frameOf(block))[:10],
		"one byte less":          slotOf(frameOf(block - 1)),
		"one byte more":          slotOf(frameOf(block + 1)),
		"16 MiB":                 slotOf(frameOf(16 << 20)),
		"many frames":            slotOf(slices.Repeat([][]byte{frameOf(block)}, 500)...),
		"many blocks":            slotOf(repeating(15, 2000, block)),
		"a large window":         slotOf(repeating(30, 1, 128<<10)),
		"blocks beyond a window": slotOf(repeating(15, 1, 128<<10)),
	}
}

// TestForgedSlots also checks that Expand writes only to its block, and takes at most one more.
func TestForgedSlots(t *testing.T) {
	buffer := make([]byte, 2*block)
	for name, slot := range forgeSlots(t) {
		least := uint64(1 << 62)
		for range 20 { // the first calls fill the pools, which the race detector empties at random
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := slots.Expand(buffer[:block:block+16], slot)
			runtime.ReadMemStats(&after)
			if least = min(least, after.TotalAlloc-before.TotalAlloc); err == nil {
				t.Fatalf("%s: no error", name)
			}
		}
		if least > block || bytes.Count(buffer[block+16:], []byte{0}) != block-16 {
			t.Errorf("%s: Expand has allocated %d bytes, or written behind its block", name, least)
		}
	}
}

func FuzzExpand(f *testing.F) {
	for _, slot := range forgeSlots(f) {
		f.Add(slot[:min(len(slot), 200)], uint16(block-1))
	}
	text := make([]byte, 3000)
	harness.FillText(rand.New(rand.NewPCG(1, 0)), text)
	f.Add(slots.Pack([][]byte{text}, true)[0].Contents[0], uint16(len(text)-1))
	f.Fuzz(func(t *testing.T, slot []byte, size uint16) {
		n := 1 + int(size)%block
		first, second := make([]byte, n+32), bytes.Repeat([]byte{1}, n+32)
		err, again := slots.Expand(first[:n:n+16], slot), slots.Expand(second[:n:n+16], slot)
		if (err == nil) != (again == nil) || err == nil && !bytes.Equal(first[:n], second[:n]) {
			t.Errorf("the result depends on the old bytes of the block: %v, %v", err, again)
		}
		if !bytes.Equal(first[n+16:], make([]byte, 16)) {
			t.Error("Expand has written behind its block")
		}
	})
}

func BenchmarkPack(b *testing.B) {
	for name, fill := range map[string]func(*rand.Rand, []byte){"text": harness.FillText, "random": harness.FillRandom} {
		b.Run(name, func(b *testing.B) {
			p := make([]byte, 4<<20)
			fill(rand.New(rand.NewPCG(1, 0)), p)
			for b.SetBytes(int64(len(p))); b.Loop(); {
				slots.Pack([][]byte{p}, false)
			}
		})
	}
}
