package harness

import (
	"fmt"
	"math/rand/v2"

	"lcfs/pkg/slots"
)

// zstd makes its channels at the first use. A channel that is made in virtual time would work only
// for that one test.
func init() {
	block := make([]byte, 4*slots.Step)
	_ = slots.Expand(block, slots.Pack([][]byte{block}, true)[0].Contents[0])
}

// FillMixed fills p with stretches of text, zeros and random bytes, from 16 bytes to 512 KiB long.
// Compression thus gives neighbouring blocks all kinds of slots.
func FillMixed(rnd *rand.Rand, p []byte) {
	for len(p) > 0 {
		stretch := p[:min(len(p), 16+rnd.IntN(1<<(8+rnd.IntN(12))))]
		switch rnd.IntN(4) {
		case 0:
			clear(stretch)
		case 1:
			FillRandom(rnd, stretch)
		default:
			FillText(rnd, stretch)
		}
		p = p[len(stretch):]
	}
}

// FillRandom fills p with bytes that do not shrink.
func FillRandom(rnd *rand.Rand, p []byte) {
	var seed [32]byte
	for i := range seed {
		seed[i] = byte(rnd.Uint32())
	}
	_, _ = rand.NewChaCha8(seed).Read(p)
}

// FillText fills p with lines as in a log, which shrink to about a fifth.
func FillText(rnd *rand.Rand, p []byte) {
	var line []byte
	for number := rnd.Uint32(); len(p) > 0; number++ {
		line = fmt.Appendf(line[:0], "request %d from client %d has read %d bytes of the volume\n", number, rnd.IntN(50),
			rnd.IntN(10_000))
		p = p[copy(p, line):]
	}
}

// Compression says what a randomised test does with the rule for compression.
type Compression string

// The values of Compression. A changing rule is on at first.
const (
	CompressionOff      Compression = "off"
	CompressionOn       Compression = "on"
	CompressionChanging Compression = "changing"
)

// ChooseCompression returns the choice of a seed. The period is 5, because the tests make other
// choices for every second or third seed.
func ChooseCompression(seed uint64) Compression {
	return []Compression{CompressionOff, CompressionChanging, CompressionOn, CompressionChanging, CompressionOn}[seed%5]
}
