package chunkserver

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/pkg/client"
	"lcfs/pkg/erasure"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// listCachedPages returns a byte for each page of a range; it is 1 if the page cache has the page.
func listCachedPages(t *testing.T, f *os.File, off, n int) []byte {
	m, err := unix.Mmap(int(f.Fd()), int64(off), n, unix.PROT_READ, unix.MAP_SHARED)
	check(t, err)
	defer unix.Munmap(m)
	pages := make([]byte, n/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&m[0])), uintptr(n),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	return pages
}

// TestLastReadOfSweepComesFirst: the disk must read the earlier part, too, or its head would have
// to go back.
func TestLastReadOfSweepComesFirst(t *testing.T) {
	const mib = 1 << 20
	for _, lent := range []bool{true, false} {
		c := newCluster(t, 1)
		w := c.writeNearby(5 * mib)
		if !lent {
			w.row.Synced = 0 // only synced bytes are taken from the file
		}
		f, err := os.Open(filepath.Join(c.dirs[0], "chunks", "01", "0000000000000001.chunk"))
		check(t, err)
		defer f.Close()
		check(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		if !slices.Contains(listCachedPages(t, f, 2*mib, 2*mib), 0) {
			t.Skip("this filesystem keeps its files in memory")
		}
		ctx := client.WithSweep(t.Context(), 2*mib, 5*mib)
		check(t, c.data.Read(ctx, w.row, 4*mib, make([]byte, mib), func([]byte) error { return nil }))
		for end := time.Now().Add(time.Minute); slices.Contains(listCachedPages(t, f, 2*mib, 2*mib), 0); {
			if time.Sleep(time.Millisecond); time.Now().After(end) {
				t.Fatalf("with a lent file: %v; the disk does not read the start of the sweep", lent)
			}
		}
	}
}

// TestMoveProvesSource: the copy of a move spares its source a second read. A repair does not wait
// for such a check.
func TestMoveProvesSource(t *testing.T) { memnet.Run(t, testMoveProvesSource) }

func testMoveProvesSource(t *testing.T) {
	c := newCodedChunk(t, 3, erasure.Code{Data: 2, Parity: 1}, 2<<20+1000)
	source, err := c.servers[0].store.Get(1)
	check(t, err)
	c.servers[0].store.Distrust() // computing the parity has checked the replica
	for i, moves := range []bool{false, true} {
		o := c.newOrder(erasure.Whole, 0)
		o.Code, o.CheckSource = nil, moves
		_, err := c.servers[i+1].executeOrder(t.Context(), &wire.Order{Body: &wire.Order_Copy{Copy: o}})
		check(t, err)
		if source.Proven(proofLife) != moves {
			t.Errorf("the source is proven: %v, want %v", !moves, moves)
		}
	}
}
