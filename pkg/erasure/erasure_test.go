package erasure

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha3"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

func allCodes() (codes []Code) {
	for k := uint8(2); k <= MaxData; k++ {
		codes = append(codes, Code{k, 1}, Code{k, 2})
	}
	return codes
}

// withParity returns the pieces of all shards, given those of the data shards.
func withParity(c Code, data [][]byte, size int) [][]byte {
	for s := Shard(c.Data) + 1; s <= c.Shards(); s++ {
		p := bytes.Repeat([]byte{0xaa}, size)
		c.Encode(s, p, data)
		data = append(data, p)
	}
	return data
}

// TestVectors compares geometry and parity with testdata/vectors.py.
func TestVectors(t *testing.T) {
	text, err := os.ReadFile("testdata/vectors.txt")
	if err != nil || len(text) == 0 {
		t.Fatal("no vectors: ", err)
	}
	chunk := sha3.SumSHAKE128([]byte("lcfs shards"), (MaxData*MaxData+1)*lcfs.LeafSize)
	for want := range strings.Lines(string(text)) {
		var c Code
		var length uint32
		if _, err := fmt.Sscan(want, &c.Data, &c.Parity, &length); err != nil || !c.Fits(length) {
			t.Fatalf("%s: %v", want, err)
		}
		var data [][]byte
		for s := Shard(1); s <= Shard(c.Data); s++ {
			off, n := c.Range(length, s)
			data = append(data, chunk[off:off+n])
		}
		got := fmt.Sprint(c.Data, c.Parity, length)
		for _, shard := range withParity(c, data, int(c.Span(length))) {
			sum := sha256.Sum256(shard)
			got += fmt.Sprintf(" %d:%x", len(shard), sum[:8])
		}
		if got+"\n" != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// TestExample checks the example in docs/internals/FORMATS.md.
func TestExample(t *testing.T) {
	if got := withParity(Code{3, 2}, [][]byte{{0x01}, {0x80}, {0x03}}, 1); got[3][0] != 0x82 || got[4][0] != 0x10 {
		t.Errorf("P = %x, Q = %x", got[3], got[4])
	}
}

// TestGeometry checks, for each number of leaves, that the data shards tile the chunk.
func TestGeometry(t *testing.T) {
	for _, c := range allCodes() {
		least := uint32(c.Data-1)*uint32(c.Data-1)*lcfs.LeafSize + 1
		if c.Fits(0) || c.Fits(least-1) || c.Fits(lcfs.MaxChunkSize+1) || c.Fits(1<<32-1) {
			t.Errorf("%v fits a chunk that is too short or too long", c)
		}
		for length := least; length <= lcfs.MaxChunkSize; length += lcfs.LeafSize {
			checkGeometry(t, c, length)
			checkGeometry(t, c, length+lcfs.LeafSize-1)
		}
	}
	for _, c := range []Code{{}, {1, 1}, {2, 0}, {MaxData + 1, 1}, {2, MaxParity + 1}, {255, 255}} {
		if c.Valid() || c.Fits(lcfs.MaxChunkSize) {
			t.Errorf("%v is accepted", c)
		}
	}
}

func checkGeometry(t *testing.T, c Code, length uint32) {
	span, next := c.Span(length), uint32(0)
	for s := Shard(1); s <= c.Shards(); s++ {
		off, n := c.Range(length, s)
		ok := off == 0 && n == span
		if !c.IsParity(s) {
			first, start := c.Locate(length, off)
			last, end := c.Locate(length, off+n-1)
			ok = off == next && off%lcfs.LeafSize == 0 && n > 0 && n <= span && first == s && start == 0 &&
				last == s && end == n-1
			next += n
		}
		if !ok {
			t.Fatalf("%v, %d bytes: shard %d has %d bytes from %d on", c, length, s, n, off)
		}
	}
	if off, n := c.Range(length, Whole); !c.Fits(length) || next != length || off != 0 || n != length {
		t.Fatalf("%v, %d bytes: the data shards have %d, a whole replica %d", c, length, next, n)
	}
}

func TestNames(t *testing.T) {
	c := Code{4, 2}
	got := fmt.Sprintf("%v: %s, %s, %s", c, c.Name(Whole), c.Name(4), c.Name(5))
	if got != "4+2: whole, data 4 of 4, parity 1 of 2" {
		t.Error(got)
	}
}

// TestEveryLoss decodes each data shard of each code from each set of shards.
func TestEveryLoss(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	for _, c := range allCodes() {
		for _, size := range []int{1, 7, 8, 31, 32, 33, 1000} {
			for _, last := range []int{0, size / 2, size} {
				data := make([][]byte, c.Data)
				for i := range data {
					data[i] = make([]byte, size)
					_, _ = random.Read(data[i])
				}
				data[c.Data-1] = data[c.Data-1][:last]
				all := withParity(c, data, size)
				for lost := range uint(1) << c.Shards() {
					checkLoss(t, c, all, lost)
				}
			}
		}
	}
}

// checkLoss decodes each data shard without the shards whose bits are set in lost.
func checkLoss(t *testing.T, c Code, all [][]byte, lost uint) {
	pieces := make([][]byte, len(all))
	for i := range all {
		if lost>>i&1 == 0 {
			pieces[i] = all[i]
		}
	}
	for i, want := range all[:c.Data] {
		got := bytes.Repeat([]byte{0x55}, len(want))
		err := c.Decode(Shard(i+1), got, pieces)
		if enough := bits.OnesCount(lost|1<<i) <= int(c.Parity); enough && (err != nil || !bytes.Equal(got, want)) ||
			!enough && !errors.Is(err, lcfs.Unavailable) {
			t.Fatalf("%v without %b: shard %d is %x, want %x; %v", c, lost, i+1, got, want, err)
		}
	}
}

// TestLongPieces covers pieces that are longer than the steps in which the arithmetic works.
func TestLongPieces(t *testing.T) {
	c := Code{3, 2}
	all := randomShards(c, 100_003)
	all = withParity(c, [][]byte{all[0], all[1], all[2][:50_001]}, 100_003)
	for lost := range uint(1) << c.Shards() {
		checkLoss(t, c, all, lost)
	}
}

// TestMargin compares Margin with a search through all losses.
func TestMargin(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range append(allCodes(), Code{}) {
		for range 300 {
			held := make([]Shard, random.IntN(12))
			for i := range held {
				held[i] = Shard(random.IntN(int(c.Shards()) + 2)) // also a number outside the code
			}
			want := len(held)
			for lost := range uint(1) << len(held) {
				var left uint // a bit for each shard
				for i, s := range held {
					if lost>>i&1 == 0 && s <= c.Shards() {
						left |= 1 << s
					}
				}
				if left&1 == 0 && (!c.Valid() || bits.OnesCount(left) < int(c.Data)) {
					want = min(want, bits.OnesCount(lost)-1)
				}
			}
			if got := c.Margin(held); got != want {
				t.Fatalf("%v with %v: margin %d, want %d", c, held, got, want)
			}
		}
	}
}

func randomShards(c Code, size int) [][]byte {
	random := rand.NewChaCha8([32]byte{2})
	data := make([][]byte, c.Data)
	for i := range data {
		data[i] = make([]byte, size)
		_, _ = random.Read(data[i])
	}
	return withParity(c, data, size)
}

// BenchmarkEncode counts the bytes of the data shards.
func BenchmarkEncode(b *testing.B) {
	c, dst := Code{4, 2}, make([]byte, lcfs.LeafSize)
	all := randomShards(c, len(dst))
	for i, name := range []string{"P", "Q"} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(c.Data) * int64(len(dst)))
			for b.Loop() {
				c.Encode(Shard(c.Data)+1+Shard(i), dst, all)
			}
		})
	}
}

// BenchmarkDecode counts the decoded bytes.
func BenchmarkDecode(b *testing.B) {
	c, dst := Code{4, 2}, make([]byte, 1<<20)
	for _, with := range []struct {
		name string
		lost int
	}{{"P", 5}, {"Q", 4}, {"PQ", 0}} {
		pieces := randomShards(c, len(dst))
		pieces[with.lost] = nil
		b.Run(with.name, func(b *testing.B) {
			b.SetBytes(int64(len(dst)))
			for b.Loop() {
				if err := c.Decode(3, dst, pieces); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
