package fs

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestCompaction deletes most of many files that share a chunk. The others move, so that the chunk
// can go, and stay the same.
func TestCompaction(t *testing.T) { memnet.Run(t, func(t *testing.T) { testCompaction(t, 0) }) }

// TestCompactionBesideRecent does the same while a recent snapshot has the deleted files. Otherwise
// the next scheduled snapshot would pin the sparse chunk.
func TestCompactionBesideRecent(t *testing.T) {
	memnet.Run(t, func(t *testing.T) { testCompaction(t, 2*time.Minute) })
}

func testCompaction(t *testing.T, age time.Duration) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	waitFor(t, v, true)
	content := func(i int) []byte { return bytes.Repeat([]byte{byte(i), byte(i >> 8), 1}, 20_000) }
	files := map[int]lcfs.Ino{}
	for i := range 100 {
		a, err := v.ops.Create(bg, lcfs.RootIno, fmt.Sprint(i), meta.TypeFile|0o644, 0, ops.Caller{})
		must(t, err)
		f, err := v.ops.Open(bg, a.Ino, false)
		must(t, err)
		must(t, v.ops.Write(bg, f, 0, content(i)))
		v.ops.Release(a.Ino)
		files[i] = a.Ino
	}
	must(t, v.Sync(bg))
	time.Sleep(age)
	for i := range files {
		if i%8 != 0 {
			must(t, v.ops.Unlink(bg, lcfs.RootIno, fmt.Sprint(i)))
			delete(files, i)
		}
	}
	must(t, v.Close(bg)) // which closes its chunks

	cfg.Cache = CacheConfig{Dir: t.TempDir(), Size: 1 << 30}
	v = openVolume(t, cfg)
	before := chunksOf(t, v, files)
	harness.Await(t, "all files to leave the sparse chunks", func() bool { return !usesChunks(t, v, files, before) })
	if cached := flushCache(t, v); len(cached) > 0 {
		t.Errorf("the compaction has filled the disk cache: %q", cached)
	}
	for i, ino := range files {
		f, err := v.ops.Open(bg, ino, false)
		must(t, err)
		got := make([]byte, 100_000)
		n, err := v.ops.Read(bg, f, 0, got)
		must(t, err)
		if !bytes.Equal(got[:n], content(i)) {
			t.Errorf("file %d has %d other bytes", i, n)
		}
		v.ops.Release(ino)
	}
	must(t, v.Close(bg))
}

func chunksOf(t *testing.T, v *Volume, files map[int]lcfs.Ino) map[lcfs.ChunkID]bool {
	found := map[lcfs.ChunkID]bool{}
	must(t, v.db.View(bg, func(tx *metadata.Tx) error {
		clear(found)
		for _, ino := range files {
			n, err := tx.Inode(ino)
			if err != nil {
				return err
			}
			extents, err := tx.Extents(n, lcfs.Range{Len: n.Rec.Size})
			if err != nil {
				return err
			}
			for _, e := range extents {
				found[e.Chunk] = true
			}
		}
		return nil
	}))
	return found
}

// usesChunks reports whether one of the files has bytes in one of the chunks.
func usesChunks(t *testing.T, v *Volume, files map[int]lcfs.Ino, chunks map[lcfs.ChunkID]bool) bool {
	for id := range chunksOf(t, v, files) {
		if chunks[id] {
			return true
		}
	}
	return false
}
