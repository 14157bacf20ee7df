package ops_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestDefragment writes a file in thousands of small pieces, each synced, behind its end and
// over what it has, and cuts it now and then. It keeps few extents, which costs few
// reads, and what was written.
func TestDefragment(t *testing.T) {
	t.Log("seed", *seed)
	for _, alone := range []bool{true, false} {
		t.Run(fmt.Sprint("alone=", alone), inVirtualTime(func(t *testing.T) { checkDefragment(t, alone) }))
	}
}

func checkDefragment(t *testing.T, alone bool) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	if alone {
		m.grantVolumeLease()
	}
	ino := m.create(t, lcfs.RootIno, "log", meta.TypeFile|0o644)
	f, err := m.Open(bg, ino, false)
	must(t, err)
	rnd := rand.New(rand.NewPCG(*seed, 0))
	var want []byte
	for i := range 3000 {
		p, off := bytes.Repeat([]byte{byte(i)}, 1+rnd.IntN(300)), len(want)
		switch {
		case i%1000 == 999:
			want = want[:len(want)-rnd.IntN(1000)]
			size := int64(len(want))
			_, err := m.SetAttr(bg, ino, ops.Change{Size: &size})
			must(t, err)
			continue
		case i%5 == 0:
			off = rnd.IntN(len(want) + 1)
		}
		want = append(want, make([]byte, max(0, off+len(p)-len(want)))...)
		copy(want[off:], p)
		must(t, m.Write(bg, f, int64(off), p))
		must(t, m.Fsync(bg, ino))
	}
	m.Release(ino)
	must(t, m.SyncAll(bg))
	harness.Await(t, "fewer than 300 extents", func() bool {
		extents, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: int64(len(want))})
		must(t, err)
		return len(extents) < 300
	})
	if n := w.cluster.Count().Reads; n > 200 {
		t.Errorf("%d reads of the chunks: one for each piece, it seems", n)
	}
	for _, m := range []*mount{m, w.mount(t, false)} {
		got := make([]byte, len(want)+1)
		f, err := m.Open(bg, ino, false)
		must(t, err)
		n, err := m.Read(bg, f, 0, got)
		must(t, err)
		if !bytes.Equal(got[:n], want) {
			t.Errorf("the file has %d bytes, want %d, or others", n, len(want))
		}
		m.Release(ino)
	}
}
