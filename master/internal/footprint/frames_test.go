package footprint

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

type discarding struct{ net.Conn }

func (discarding) Write(b []byte) (int, error) { return len(b), nil }

// An answer stays charged until its own bytes are written, however the writes are cut.
func TestOnlyDataPaysForAnswers(t *testing.T) {
	const answers, sent = 1 << 20, 70_000 + 5
	var out bytes.Buffer
	f := http2.NewFramer(&out, nil)
	if err := errors.Join(f.WriteSettings(), f.WritePing(true, [8]byte{}), f.WriteData(1, false, make([]byte, 70_000)),
		f.WriteData(1, false, nil), f.WriteWindowUpdate(0, 1), f.WriteData(3, true, make([]byte, 5)),
		f.WritePing(true, [8]byte{})); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{1, 4, 9, 10, 4096, out.Len()} {
		c := &Conn{Conn: discarding{}, table: &Table{}, account: &account{}, use: memoryUse{unsent: answers}}
		for piece := range slices.Chunk(out.Bytes(), size) {
			_, _ = c.Write(piece) // never fails
		}
		if got := c.account.bytes.Load(); got != connBytes+answers-sent {
			t.Errorf("writes of %d bytes: %d are charged, want %d", size, got, connBytes+answers-sent)
		}
	}
}
