package fs

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/session"
	"lcfs/internal/handover"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// dataPlane adapts the chunkserver client to chunkio.Servers.
type dataPlane struct{ *client.Data }

func (d dataPlane) Open(ctx context.Context, row *wire.ChunkRow) (chunkio.Chain, error) {
	c, err := d.Data.Open(ctx, row)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// masterChunks opens and closes chunks at the masters.
type masterChunks struct {
	s     *session.Session
	vid   lcfs.VolumeID
	ring  *keys.Ring
	suite uint8
	open  *openChunks
}

// Open opens a chunk for this session. The chunk's header names the key that seals its blocks, so
// Open refuses any header other than the requested one.
func (c masterChunks) Open(ctx context.Context, avoid []string, compact bool, replicas uint8) (*wire.ChunkRow, error) {
	want := seal.Header{E: c.ring.Write(0), Suite: c.suite, Salt: lcfs.NewSalt(), VID: [16]byte(c.vid[:16])}
	r, err := c.s.Do(ctx, &wire.Command{Body: &wire.Command_OpenChunk{OpenChunk: &wire.OpenChunk{
		E: want.E, Suite: uint32(want.Suite), Salt: want.Salt[:], Vid: want.VID[:], Avoid: avoid, Compact: compact,
		Replicas: uint32(replicas)}}})
	if err != nil {
		return nil, err
	}
	rows := r.GetRows().GetChunks()
	if len(rows) != 1 {
		return nil, lcfs.Errorf("open chunk", lcfs.Corrupt, "answer without a chunk")
	}
	got, err := seal.ParseHeader(rows[0].GetHeader())
	want.Chunk = lcfs.ChunkID(rows[0].GetId())
	c.open.add(want.Chunk, c.open.shared.Put(handover.OpenChunk, nil, uint64(want.Chunk)))
	if err == nil && got != want {
		err = lcfs.Errorf("open chunk", lcfs.Corrupt, "the master has made another chunk than it was asked for")
	}
	return rows[0], err
}

// CloseChunk closes a chunk at its committed length.
func (c masterChunks) CloseChunk(ctx context.Context, id lcfs.ChunkID, suspects []string) error {
	defer c.open.remove(id)
	_, err := c.s.Do(ctx, &wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{
		Chunk: uint64(id), Suspects: suspects}}})
	if lcfs.KindOf(err) == lcfs.ChunkClosed {
		return nil
	}
	return err
}

// ReadRedo reads committed bytes that no replica may have yet.
func (c masterChunks) ReadRedo(ctx context.Context, id lcfs.ChunkID, off, n uint32) ([]byte, error) {
	return c.s.ReadRedo(ctx, id, off, n)
}
