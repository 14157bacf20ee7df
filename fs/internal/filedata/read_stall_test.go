package filedata

import (
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// TestReadOutlastsStall: after a stall, the mount needs a few tries to reach a chunkserver again.
func TestReadOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		d, c := startData(t, minMemory)
		tries := 0
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op != chunktest.OpRead || tries == 5 {
				return nil
			}
			if tries++; tries == 2 {
				wait.FeignStall(time.Hour)
			}
			return lcfs.Unavailable
		}
		m := newModel(t, d, c, 2, 1)
		m.write(0, size)
		if err := d.Flush(t.Context(), m.ino); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour) // the chunk closes, so the masters have no redo for the read
		if _, err := d.Read(t.Context(), m.ino, fid, 0, make([]byte, size), size); err != nil || tries != 5 {
			t.Errorf("after %d failed tries, the read returns %v", tries, err)
		}
	})
}
