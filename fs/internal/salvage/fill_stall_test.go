package salvage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/filedata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// TestCopyOutlastsStall: old bytes must not become zeros because the process stood still.
func TestCopyOutlastsStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Hour) // for a read that stays behind
		c := chunktest.New(t.Errorf)
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if op == chunktest.OpRead {
				wait.FeignStall(time.Minute)
			}
			return nil
		}
		d := filedata.New(filedata.Config{Meta: c, MemoryLimit: 64 << 20,
			Chunks: chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Keys: c.Keys}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		old, copied := lcfs.FID{1}, &inode{id: id{ino: 3, fid: lcfs.FID{2}}}
		if err := d.Write(ctx, 2, old, filedata.Rules{}, 0, []byte("old"), 1); err != nil {
			t.Fatal(err)
		}
		if err := d.Flush(ctx, 2); err != nil {
			t.Fatal(err)
		}
		extents, _, _ := c.Extents(ctx, 2, lcfs.Range{Len: 3})
		extents[0].Origin = old
		row, _ := c.Chunk(ctx, extents[0].Chunk, true)
		if ok, err := (&Salvager{data: d}).copyExtent(ctx, copied, extents[0], row); !ok || err != nil {
			t.Error(ok, err)
		}
	})
}
