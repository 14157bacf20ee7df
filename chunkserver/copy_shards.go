package chunkserver

import (
	"context"
	"slices"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

const copyBytes = copyLeaves * lcfs.LeafSize

// fetchCoded is fetchMissingLeaves for a chunk that has a code. old is the earlier local replica,
// or nil.
func (s *Server) fetchCoded(ctx context.Context, c *store.Copy, o *wire.Copy, old *store.Replica) (
	bad []client.Replica, err error) {
	var local client.Local
	if old != nil {
		local = old
	}
	row := &wire.ChunkRow{Id: o.Chunk, Header: o.Header, Length: o.Length, Synced: o.Length, Root: o.Root,
		State: uint32(meta.ChunkClosed), Replicas: o.Sources, Code: o.Code}
	reader := s.peers.NewLeafReader(row, c.Tree, c.Leaves, local)
	if !c.Part.Code.IsParity(c.Part.Shard) {
		off, size := c.Part.Code.Range(c.Length, c.Part.Shard)
		err = s.fillMissingLeaves(c, func(at uint32, b []byte) ([]byte, error) {
			b = b[:min(uint32(len(b)), size-at)]
			return b, reader.Read(ctx, int((off+at)/lcfs.LeafSize), b)
		})
		return reader.Bad(), err
	}
	if old == nil || old.IsShard() {
		bad = s.fetchParity(ctx, c, o)
	}
	err = s.encodeParity(ctx, c, reader)
	return append(bad, reader.Bad()...), err
}

// fillMissingLeaves writes the missing leaves of a copy. get returns the bytes from an offset of
// the new file on, in b; only the file's last leaf may be short.
func (s *Server) fillMissingLeaves(c *store.Copy, get func(at uint32, b []byte) ([]byte, error)) error {
	buffer := s.buffers.Get(copyBytes)
	defer s.buffers.Put(buffer)
	for i, n := c.Missing(0, copyLeaves); n > 0; i, n = c.Missing(i, copyLeaves) {
		b, err := get(uint32(i)*lcfs.LeafSize, buffer[:n*lcfs.LeafSize])
		if err != nil {
			return err
		}
		for leaf := range slices.Chunk(b, lcfs.LeafSize) {
			if err := c.Write(i, leaf); err != nil {
				return err
			}
			s.counts.fetched.Add(1)
			i++
		}
	}
	return nil
}

// fetchParity tries to copy a parity shard from a source that has it, as when the shard is moved.
// That reads one shard instead of the whole chunk. bad lists the sources that sent wrong bytes.
func (s *Server) fetchParity(ctx context.Context, c *store.Copy, o *wire.Copy) (bad []client.Replica) {
	for _, r := range o.Sources {
		if r.Shard != o.Shard {
			continue
		}
		from, answered := sourceOf(o, r), true
		// after an error, encodeParity does the rest
		_ = s.fillMissingLeaves(c, func(at uint32, b []byte) ([]byte, error) {
			err := s.peers.ReadParity(ctx, from, c.Part.Form, at, b)
			answered = err == nil
			return b, err
		})
		if c.Verify() {
			break
		}
		if answered {
			bad = append(bad, from)
		}
	}
	return bad
}

// encodeParity computes the missing leaves of a parity shard from the chunk's verified leaves.
func (s *Server) encodeParity(ctx context.Context, c *store.Copy, reader *client.LeafReader) error {
	code := c.Part.Code
	span := code.Span(c.Length)
	buffers, data := make([][]byte, code.Data), make([][]byte, code.Data)
	for i := range buffers {
		buffers[i] = s.buffers.Get(copyBytes)
		defer s.buffers.Put(buffers[i])
	}
	return s.fillMissingLeaves(c, func(at uint32, b []byte) ([]byte, error) {
		for i := range data {
			off := min(uint32(i)*span+at, c.Length)
			if data[i] = buffers[i][:min(uint32(len(b)), c.Length-off)]; len(data[i]) == 0 {
				continue
			}
			if err := reader.Read(ctx, int(off/lcfs.LeafSize), data[i]); err != nil {
				return nil, err
			}
		}
		code.Encode(c.Part.Shard, b, data)
		return b, nil
	})
}
