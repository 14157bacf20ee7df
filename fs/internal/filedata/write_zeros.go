package filedata

import (
	"context"
	"slices"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

var zeros [64 << 10]byte

// StoreZeros stores n zeros, at most chunkio.MaxJob, and returns an extent for them that no file
// has yet. Until a file has it, the masters may erase its chunk.
func (d *Data) StoreZeros(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, n int) (meta.Extent, error) {
	parts := slices.Repeat([][]byte{zeros[:]}, n/len(zeros))
	if rest := n % len(zeros); rest > 0 {
		parts = append(parts, zeros[:rest])
	}
	var stored meta.Extent
	done := make(chan error, 1)
	d.writer.Write(&chunkio.Job{Ino: ino, FID: fid, Runs: []chunkio.Run{{Parts: parts}}, Stored: &stored, Wait: true,
		Class: rules.Class, Done: func(err error) { done <- err }})
	defer waits.For(ctx, waits.Upload).End()
	select {
	case err := <-done:
		stored.Origin = fid
		return stored, err
	case <-ctx.Done():
		return meta.Extent{}, lcfs.E("store zeros", lcfs.Interrupted, ctx.Err())
	}
}
