package chunkio

import (
	"context"
	"fmt"
	"sync"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/slots"
	"lcfs/pkg/wire"
)

// maxKeys bounds the chunk keys that a Reader caches.
const maxKeys = 1024

// Reader reads and opens blocks. Reader is safe for concurrent use.
type Reader struct {
	cfg Config

	mu     sync.Mutex
	chunks map[chunkKey]*seal.Chunk // guarded by mu
}

// chunkKey identifies a chunk as an extent does: by id and key epoch.
type chunkKey struct {
	id    lcfs.ChunkID
	epoch uint32
}

// NewReader returns a Reader. cfg needs Master, Servers and Keys.
func NewReader(cfg Config) *Reader {
	return &Reader{cfg: cfg.withDefaults(), chunks: map[chunkKey]*seal.Chunk{}}
}

// Read reads blocks into buf, whose length is their BufferSize, and opens them in place. With a
// block size of B, the plaintext of block i is at buf[i*(B+lcfs.BlockOverhead)+8:]. The error kinds
// are those of Servers.Read, and IO for a compressed block that does not expand.
func (r *Reader) Read(ctx context.Context, row *wire.ChunkRow, b Blocks, buf []byte) error {
	if err := r.fetchAndDecrypt(ctx, row, b, buf[:b.StoredSize(r.cfg.BlockSize)]); err != nil {
		return err
	}
	return r.expandBlocks(row, b, buf)
}

// fetchAndDecrypt fills buf with the stored blocks, and decrypts them in place.
func (r *Reader) fetchAndDecrypt(ctx context.Context, row *wire.ChunkRow, b Blocks, buf []byte) error {
	keys, id, err := r.chunkKey(row, b.Epoch)
	if err != nil {
		return err
	}
	open := func(p []byte) error { return r.decryptBlocks(keys, b, p) }
	err = r.cfg.Servers.Read(ctx, row, b.Off, buf, open)
	kind := lcfs.KindOf(err)
	if kind != lcfs.Unavailable && kind != lcfs.IO || ctx.Err() != nil || b.Off+uint32(len(buf)) <= row.Synced {
		return err
	}
	// The replicas may not have all the bytes yet. The synced part ends at a block border, so read
	// block by block, and ask the masters for the redo of the rest.
	if block := r.cfg.BlockSize; b.Plain > block {
		for b.Plain > 0 {
			one := b
			one.Plain = min(block, b.Plain)
			n := one.StoredSize(block)
			if err := r.fetchAndDecrypt(ctx, row, one, buf[:n]); err != nil {
				return err
			}
			b.Off, b.Plain, buf = b.Off+uint32(n), b.Plain-one.Plain, buf[n:]
		}
		return nil
	}
	redo, redoErr := r.cfg.Master.ReadRedo(ctx, id, b.Off, uint32(len(buf)))
	if redoErr != nil || len(redo) != len(buf) {
		return err
	}
	copy(buf, redo)
	return open(buf)
}

// expandBlocks turns the decrypted slots at the start of buf into plaintext, laid out as in Read.
// It begins with the last block, so that no block overwrites a slot that is still needed. A bad
// frame has passed its seal, so the error blames no replica.
func (r *Reader) expandBlocks(row *wire.ChunkRow, b Blocks, buf []byte) error {
	if b.Slot == 0 {
		return nil
	}
	size, stride := r.cfg.BlockSize, b.Stride(r.cfg.BlockSize)
	for i := (b.Plain - 1) / size; i >= 0; i-- {
		n, at := min(size, b.Plain-i*size), i*(size+lcfs.BlockOverhead)
		block, slot := buf[at+8:at+8+n:at+n+lcfs.BlockOverhead], buf[i*stride+8:][:min(n, b.Slot)]
		if err := slots.Expand(block, slot); err != nil {
			return &lcfs.Error{Op: "expand block", Kind: lcfs.IO, Chunk: lcfs.ChunkID(row.Id), Err: err}
		}
	}
	return nil
}

// ReadNear is like Read, but succeeds only if the bytes are available at once. If it returns false,
// Read may still succeed.
func (r *Reader) ReadNear(row *wire.ChunkRow, b Blocks, buf []byte) bool {
	keys, _, err := r.chunkKey(row, b.Epoch)
	return err == nil && r.cfg.Servers.ReadNear(row, b.Off, buf[:b.StoredSize(r.cfg.BlockSize)]) &&
		r.decryptBlocks(keys, b, buf) == nil && r.expandBlocks(row, b, buf) == nil
}

// Stream fills dst with the bytes of plain blocks, without their first skip bytes, if a replica on
// this machine has them. If it returns false, dst has arbitrary bytes, and Read may still succeed.
func (r *Reader) Stream(ctx context.Context, row *wire.ChunkRow, b Blocks, skip int, dst []byte) bool {
	keys, _, err := r.chunkKey(row, b.Epoch)
	if err != nil || skip+len(dst) > b.Plain {
		return false
	}
	return r.cfg.Servers.Stream(ctx, row, b.Off, b.StoredSize(r.cfg.BlockSize), func(p []byte) error {
		for off := b.Off; len(dst) > 0; skip = 0 {
			block := p[:min(len(p), r.cfg.BlockSize+lcfs.BlockOverhead)]
			whole, into := skip == 0 && len(block)-lcfs.BlockOverhead <= len(dst), block[8:8]
			if whole {
				into = dst[:0]
			}
			plain, err := keys.Open(into, block, off, b.FID, 0)
			if err != nil {
				return err
			}
			n := len(plain)
			if !whole {
				n = copy(dst, plain[skip:])
			}
			dst, p, off = dst[n:], p[len(block):], off+uint32(len(block))
		}
		return nil
	})
}

// Target holds blocks, and the buffer into which they are opened as in Read.
type Target struct {
	Blocks
	Buf []byte
}

// ReadMany fills ascending targets with one request. sealed is a buffer for the chunk's bytes from
// the first target to the end of the last, which must be synced. The error kinds are those of
// Read.
func (r *Reader) ReadMany(ctx context.Context, row *wire.ChunkRow, targets []Target, sealed []byte) error {
	for _, t := range targets { // a missing key is not the fault of a replica
		if _, _, err := r.chunkKey(row, t.Epoch); err != nil {
			return err
		}
	}
	off := targets[0].Off
	err := r.cfg.Servers.Read(ctx, row, off, sealed, func(p []byte) error {
		for _, t := range targets {
			copy(t.Buf, p[t.Off-off:t.End(r.cfg.BlockSize)-off])
			if err := r.Open(row, t.Blocks, t.Buf); err != nil {
				return err
			}
		}
		return nil
	})
	for i := 0; i < len(targets) && err == nil; i++ {
		err = r.expandBlocks(row, targets[i].Blocks, targets[i].Buf)
	}
	return err
}

// Open checks the seals of stored blocks, and decrypts the blocks in place. It expands no slot.
func (r *Reader) Open(row *wire.ChunkRow, b Blocks, buf []byte) error {
	keys, _, err := r.chunkKey(row, b.Epoch)
	if err != nil {
		return err
	}
	return r.decryptBlocks(keys, b, buf)
}

func (r *Reader) decryptBlocks(keys *seal.Chunk, b Blocks, p []byte) error {
	off := b.Off
	for left := b.Plain; left > 0; {
		n := min(left, r.cfg.BlockSize)
		block := p[:min(n+lcfs.BlockOverhead, b.Stride(r.cfg.BlockSize))]
		if _, err := keys.Open(block[8:8], block, off, b.FID, b.codec()); err != nil {
			return err
		}
		left, off, p = left-n, off+uint32(len(block)), p[len(block):]
	}
	return nil
}

// chunkKey returns the key that opens a chunk's blocks. The header names the key, but the masters
// send the header, and could name an old key that a removed member still has. So if the extent
// names an epoch, the header must agree.
func (r *Reader) chunkKey(row *wire.ChunkRow, epoch uint32) (*seal.Chunk, lcfs.ChunkID, error) {
	id := lcfs.ChunkID(row.Id)
	key := chunkKey{id, epoch}
	r.mu.Lock()
	c := r.chunks[key]
	r.mu.Unlock()
	if c != nil {
		return c, id, nil
	}
	h, err := seal.ParseHeader(row.Header)
	if err != nil {
		return nil, id, err
	}
	if h.Chunk != id {
		return nil, id, &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Chunk: id}
	}
	if epoch != 0 && h.E != epoch {
		return nil, id, &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Chunk: id, Err: fmt.Errorf(
			"the masters say that it is sealed with key %d of the volume, but the file was written with key %d", h.E, epoch)}
	}
	k, err := r.cfg.Keys(h.D, h.E)
	if err != nil {
		return nil, id, err
	}
	if c, err = k.Chunk(h, r.cfg.BlockSize); err != nil {
		return nil, id, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.chunks) >= maxKeys {
		clear(r.chunks)
	}
	r.chunks[key] = c
	return c, id, nil
}
