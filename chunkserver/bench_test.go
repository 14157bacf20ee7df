package chunkserver

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

const benchPiece = 32 * (lcfs.BlockSize + lcfs.BlockOverhead) // what a mount appends at once

// BenchmarkAppend writes chunks of 64 MiB through a chain. TMPDIR decides on which filesystem.
func BenchmarkAppend(b *testing.B) {
	for _, n := range []int{1, 2} {
		b.Run(fmt.Sprintf("replicas=%d", n), func(b *testing.B) {
			c := newCluster(b, n)
			c.bypassGates()
			p := randomBytes(benchPiece)
			b.SetBytes(benchPiece)
			w, t := c.openWithTree()
			for b.Loop() {
				if t.Len()+benchPiece > lcfs.MaxChunkSize {
					awaitAllAppends(b, c, w, t)
					w, t = c.openWithTree()
				}
				off := uint32(t.Len())
				t.Write(p)
				check(b, w.chain.AppendHashed(off, p, t.Root()))
			}
			awaitAllAppends(b, c, w, t)
		})
	}
}

// openWithTree returns an open chunk and the tree over its header.
func (c *cluster) openWithTree() (*written, *merkle.Tree) {
	w, t := c.openForWriting(), merkle.NewTree(merkle.BLAKE3)
	t.Write(w.row.Header)
	return w, t
}

// awaitAllAppends waits until the servers have everything.
func awaitAllAppends(b *testing.B, c *cluster, w *written, t *merkle.Tree) {
	_, err := w.chain.Sync(b.Context(), uint32(t.Len()), t.Root())
	check(b, err)
	w.chain.Close()
	for i, s := range c.servers {
		check(b, s.store.Erase(lcfs.ChunkID(w.row.Id), lcfs.Salt(saltOf(w.row.Header)), 7))
		trash, err := filepath.Glob(filepath.Join(c.dirs[i], "trash", "*"))
		check(b, err)
		for _, f := range trash { // memory that was never used before is several times slower
			check(b, os.Remove(f))
		}
	}
}

func BenchmarkRead(b *testing.B) {
	for _, n := range []int{4 << 10, 128 << 10, benchPiece} {
		b.Run(fmt.Sprintf("bytes=%d", n), func(b *testing.B) {
			c := newCluster(b, 1)
			c.bypassGates()
			w := c.openForWriting()
			check(b, w.append(32<<20))
			_, err := w.chain.Sync(b.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
			check(b, err)
			dst := make([]byte, n)
			b.SetBytes(int64(n))
			i := 0
			for b.Loop() {
				off := lcfs.ChunkHeaderSize + i%(32<<20/n-1)*n
				check(b, c.data.Read(b.Context(), w.row, uint32(off), dst, func([]byte) error { return nil }))
				i++
			}
		})
	}
}

// BenchmarkSync is a small append and its sync, on all replicas.
func BenchmarkSync(b *testing.B) {
	c := newCluster(b, 2)
	c.bypassGates()
	w, t := c.openWithTree()
	p := randomBytes(4 << 10)
	for b.Loop() {
		if t.Len()+4<<10 > lcfs.MaxChunkSize {
			w, t = c.openWithTree()
		}
		off := uint32(t.Len())
		t.Write(p)
		check(b, w.chain.AppendHashed(off, p, t.Root()))
		_, err := w.chain.Sync(b.Context(), uint32(t.Len()), t.Root())
		check(b, err)
	}
}
