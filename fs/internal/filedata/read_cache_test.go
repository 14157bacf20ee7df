package filedata

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
)

// TestWaitingReads has many programs read while the chunkservers hang.
func TestWaitingReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, piece = 2 * minMemory, 512 << 10
		d, c := startData(t, minMemory)
		hang := make(chan struct{})
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op == chunktest.OpRead {
				<-hang
			}
			return nil
		}
		m := newModel(t, d, c, 2, 1)
		for off := 0; off < size; off += piece {
			m.write(off, piece)
		}
		if err := d.Flush(t.Context(), m.ino); err != nil {
			t.Fatal(err)
		}
		var reading sync.WaitGroup
		for off := 0; off < size; off += piece {
			reading.Go(func() {
				got := make([]byte, piece)
				_, err := d.Read(t.Context(), m.ino, fid, int64(off), got, size)
				if err != nil || !bytes.Equal(got, m.content[off:off+piece]) {
					t.Errorf("wrong bytes at %d: %v", off, err)
				}
			})
			synctest.Wait()
		}
		if _, cache, _ := d.Memory(); cache > minMemory/2 {
			t.Errorf("the waiting reads hold %d bytes", cache)
		}
		close(hang)
		reading.Wait()
	})
}
