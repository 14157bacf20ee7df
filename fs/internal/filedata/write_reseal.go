package filedata

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Reseal seals the bytes of extents again, so that one extent replaces them. The extents must be
// contiguous, lie in one window of the file, and have at most chunkio.MaxJob bytes. The first and
// the last may be parts of the file's extents. Reseal changes nothing if the file has other extents
// there by the time of the commit.
//
// Reseal does not wait for memory: the memory may be full of writes that wait for the very space
// that this compaction frees.
func (d *Data) Reseal(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, extents []meta.Extent) error {
	r := extents[0].Range()
	r.Len = extents[len(extents)-1].Range().End() - r.Off
	b := d.pool.Get(int(r.Len))
	d.mem.add(shares.Party{}, int64(cap(b)))
	over := func() {
		d.mem.add(shares.Party{}, -int64(cap(b)))
		d.pool.Put(b)
	}
	if err := d.readExtents(chunkio.ForUpkeep(ctx), ino, fid, extents, []lcfs.Range{r}, nil, r.Off, b); err != nil {
		over()
		return err
	}
	done := make(chan error, 1)
	d.writer.Write(&chunkio.Job{
		Ino: ino, FID: fid, Mtime: d.cfg.Now().UnixNano(), Instead: extents, Replicas: replicasOf(ctx),
		Runs: []chunkio.Run{{Off: r.Off, Parts: [][]byte{b}}},
		Done: func(err error) {
			over()
			done <- err
		},
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return lcfs.E("seal again", lcfs.Interrupted, ctx.Err())
	}
}
