package filedata

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/buf"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

var fid = lcfs.FID{7}

func startData(t testing.TB, memory int64) (*Data, *chunktest.Cluster) {
	c := chunktest.New(func(format string, args ...any) { t.Helper(); t.Errorf(format, args...) })
	d := New(newConfig(c, memory))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); d.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return d, c
}

func newConfig(c *chunktest.Cluster, memory int64) Config {
	return Config{
		Meta: c, MemoryLimit: memory,
		Chunks: chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Keys: c.Keys,
			Full: 100 * time.Millisecond},
	}
}

// model is a file and what it must contain. Its methods are for one goroutine.
type model struct {
	t       testing.TB
	d       *Data
	c       *chunktest.Cluster
	ino     lcfs.Ino
	rnd     *rand.Rand
	content []byte
	fill    func(*rand.Rand, []byte)
	rules   Rules
}

func newModel(t testing.TB, d *Data, c *chunktest.Cluster, ino lcfs.Ino, seed uint64) *model {
	return &model{t: t, d: d, c: c, ino: ino, rnd: rand.New(rand.NewPCG(seed, uint64(ino))), fill: fillRandomly}
}

func (m *model) write(off, n int) {
	if grow := off + n - len(m.content); grow > 0 {
		m.content = append(m.content, make([]byte, grow)...)
	}
	p := m.content[off : off+n]
	m.fill(m.rnd, p)
	if err := m.d.Write(context.Background(), m.ino, fid, m.rules, int64(off), p, 1); err != nil {
		m.t.Fatalf("inode %d: %v", m.ino, err)
	}
}

func fillRandomly(rnd *rand.Rand, p []byte) {
	x := rnd.Uint64()
	for i := range p {
		x = x*6364136223846793005 + 1442695040888963407
		p[i] = byte(x >> 56)
	}
}

func (m *model) read(off, n int) {
	m.t.Helper()
	got := make([]byte, n)
	k, err := m.d.Read(context.Background(), m.ino, fid, int64(off), got, int64(len(m.content)))
	if err != nil {
		m.t.Fatalf("inode %d: %v", m.ino, err)
	}
	want := m.content[min(off, len(m.content)):min(off+n, len(m.content))]
	if !bytes.Equal(got[:k], want) {
		i := 0
		for i < min(k, len(want)) && got[i] == want[i] {
			i++
		}
		m.t.Fatalf("inode %d: read [%d, +%d) gives %d bytes, want %d, and differs at %d", m.ino, off, n, k, len(want),
			off+i)
	}
}

func (m *model) truncate(n int) {
	for !m.d.Truncate(m.ino, int64(n)) {
		err := m.d.PrepareTruncate(context.Background(), m.ino, int64(n))
		if err != nil && lcfs.KindOf(err) != lcfs.NoSpace { // stores may wait for room
			m.t.Fatal(err)
		}
	}
	m.c.Truncate(m.ino, int64(n))
	if n > len(m.content) {
		m.content = append(m.content, make([]byte, n-len(m.content))...)
	}
	m.content = m.content[:n]
}

func (m *model) flush() {
	if err := m.d.Flush(context.Background(), m.ino); err != nil {
		m.t.Fatalf("inode %d: %v", m.ino, err)
	}
}

// doRandomStep does something at random within the first size bytes.
func (m *model) doRandomStep(size int) {
	off := m.rnd.IntN(size)
	n := m.rnd.IntN(min(1<<m.rnd.IntN(21), size-off)) + 1
	switch k := m.rnd.IntN(100); {
	case k < 45:
		m.write(off, n)
	case k < 90:
		m.read(off, n)
	case k < 95:
		m.flush()
	case k < 98:
		m.truncate(min(len(m.content), off))
	default:
		m.d.requestFlushAll()
	}
}

// check reads everything, then again from the chunks alone.
func (m *model) check() {
	m.t.Helper()
	m.read(0, len(m.content)+1)
	m.flush()
	if size, _, dirty := m.d.PendingAttrs(m.ino); dirty {
		m.t.Fatalf("inode %d is dirty after a flush, up to %d", m.ino, size)
	}
	fresh := New(newConfig(m.c, 0))
	defer fresh.Close()
	other := *m
	other.d = fresh
	other.read(0, len(m.content)+1)
}

func TestModel(t *testing.T) {
	for seed := range uint64(4) {
		d, c := startData(t, int64(seed%2)*16<<20)
		c.Near = seed >= 2
		m := newModel(t, d, c, 2, seed)
		for range 300 {
			m.doRandomStep(4 << 20)
		}
		m.check()
	}
}

// TestParallel has files written and read by a goroutine each, and one of them read by
// others, in little memory.
func TestParallel(t *testing.T) {
	d, c := startData(t, 16<<20)
	var wg sync.WaitGroup
	for i := range lcfs.Ino(4) {
		wg.Go(func() {
			m := newModel(t, d, c, 10+i, 1)
			for range 150 {
				m.doRandomStep(3 << 20)
			}
			m.check()
		})
	}
	shared := newModel(t, d, c, 2, 1)
	shared.write(0, 9<<20)
	for i := range uint64(4) {
		wg.Go(func() {
			m := *shared
			m.rnd = rand.New(rand.NewPCG(i, 0))
			for range 200 {
				off := m.rnd.IntN(len(m.content))
				m.read(off, m.rnd.IntN(1<<20))
			}
		})
	}
	wg.Wait()
	writes, cache, _ := d.Memory()
	if writes != 0 || cache > 4<<20+2<<20 {
		t.Errorf("%d bytes counted for writes, %d for the cache", writes, cache)
	}
}

// TestStream writes a large file as cp does, over the border of a window: few extents, no redo,
// bounded memory.
func TestStream(t *testing.T) { harness.RunInVirtualTime(t, testStream) }

func testStream(t *testing.T) {
	d, c := startData(t, 32<<20)
	const from, size = lcfs.WindowSize - 12<<20, 24 << 20
	p := make([]byte, 1<<20)
	for off := int64(from); off < from+size; off += 1 << 20 {
		fillRandomly(rand.New(rand.NewPCG(uint64(off), 0)), p)
		if err := d.Write(t.Context(), 2, fid, Rules{}, off, p, 1); err != nil {
			t.Fatal(err)
		}
		if writes, _, unused := d.Memory(); writes > 16<<20+2<<20 || unused > 4<<20 {
			t.Fatalf("%d bytes are under way, %d unused", writes, unused)
		}
	}
	if err := d.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, extents := c.Size(2); got != from+size || extents != 2 {
		t.Errorf("%d bytes in %d extents", got, extents)
	}
	got := make([]byte, 1<<20)
	for off := int64(from); off < from+size; off += 1 << 20 {
		fillRandomly(rand.New(rand.NewPCG(uint64(off), 0)), p)
		for i := 0; i < len(got); i += 128 << 10 {
			if _, err := d.Read(t.Context(), 2, fid, off+int64(i), got[i:i+128<<10], from+size); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(got, p) {
			t.Fatalf("wrong bytes between %d and %d", off, off+1<<20)
		}
		if _, cache, _ := d.Memory(); cache > 8<<20+2<<20 {
			t.Fatalf("%d bytes in the cache", cache)
		}
	}
	if n := c.Count(); n.Redo != 0 || n.Opened > 4 || n.Reads > size/(1<<20)*5/4 {
		t.Errorf("%+v", n)
	}
}

// TestReadOnce has a block kept only until the kernel has got all of it.
func TestReadOnce(t *testing.T) { harness.RunInVirtualTime(t, testReadOnce) }

func testReadOnce(t *testing.T) {
	d, c := startData(t, 0)
	c.Near = true
	m := newModel(t, d, c, 1, 1)
	m.write(0, 4*lcfs.BlockSize)
	m.flush()
	const half = lcfs.BlockSize / 2
	m.read(5*half, half)
	if _, kept, _ := d.Memory(); kept == 0 {
		t.Error("half a block was read, and the other is not there")
	}
	m.read(4*half, half)
	if _, kept, _ := d.Memory(); kept > 0 {
		t.Errorf("%d bytes are kept of a block that was read", kept)
	}
}

// TestSmallFiles flushes many at once: few chunks, few commits.
func TestSmallFiles(t *testing.T) { harness.RunInVirtualTime(t, testSmallFiles) }

func testSmallFiles(t *testing.T) {
	d, c := startData(t, 0)
	var files []*model
	for i := range lcfs.Ino(2000) {
		m := newModel(t, d, c, 100+i, 1)
		m.write(0, 100+int(i))
		files = append(files, m)
	}
	if err := d.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
	if n := c.Count(); n.Opened != 1 || n.Commits > 100 { // a busy machine makes more of them
		t.Errorf("%+v", n)
	}
	for _, m := range files {
		m.read(0, 5000)
	}
}

// TestSmallSync commits small data with redo, and the replicas catch up later.
func TestSmallSync(t *testing.T) { harness.RunInVirtualTime(t, testSmallSync) }

func testSmallSync(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	for i := range 600 {
		m.write(i*4096, 4096)
		m.flush()
	}
	n := c.Count()
	if n.Commits < 600 || n.Redo < 580 || n.Synced < 3 || n.Synced > 300 {
		t.Errorf("%+v", n)
	}
	m.check()
}

// TestSmallWritesJoin holds that what is written one behind the other lies in few pieces, however
// small each write is: what looks at a file goes through all of them.
func TestSmallWritesJoin(t *testing.T) { harness.RunInVirtualTime(t, testSmallWritesJoin) }

func testSmallWritesJoin(t *testing.T) {
	d, c := startData(t, 64<<20)
	m := newModel(t, d, c, 1, 1)
	const writes = 10_000
	for i := range writes {
		m.write(4*i, 4)
	}
	f := d.pinFile(1, false)
	f.mu.Lock()
	pieces := f.dirty.Len() + f.flushing.Len()
	f.mu.Unlock()
	d.unpin(f)
	if pieces > 20 {
		t.Errorf("%d writes lie in %d pieces", writes, pieces)
	}
	m.flush()
	m.check()
}

func benchmark(b *testing.B, size int64, f func(d *Data, i int64) error) {
	c := chunktest.New(b.Errorf)
	c.Trust = true
	d := New(newConfig(c, 0))
	defer d.Close()
	p := make([]byte, 1<<20)
	for off := int64(0); off < 64<<20; off += 1 << 20 {
		if err := d.Write(context.Background(), 2, fid, Rules{}, off, p, 1); err != nil {
			b.Fatal(err)
		}
	}
	if err := d.Flush(context.Background()); err != nil {
		b.Fatal(err)
	}
	c.CloseAll()
	c.Discard = true
	b.SetBytes(size)
	b.ReportAllocs()
	i := int64(0)
	for b.Loop() {
		if err := f(d, i); err != nil {
			b.Fatal(err)
		}
		i++
	}
}

func BenchmarkWrite(b *testing.B) {
	p := make([]byte, 1<<20)
	benchmark(b, 1<<20, func(d *Data, i int64) error {
		return d.Write(context.Background(), 3, fid, Rules{}, i<<20, p, 1)
	})
}

func BenchmarkRead(b *testing.B) {
	p := make([]byte, 1<<20)
	benchmark(b, 1<<20, func(d *Data, i int64) error {
		_, err := d.Read(context.Background(), 2, fid, i%64<<20, p, 64<<20)
		return err
	})
}

func BenchmarkSmallSync(b *testing.B) {
	p := make([]byte, 4096)
	benchmark(b, 4096, func(d *Data, i int64) error {
		if err := d.Write(context.Background(), 3, fid, Rules{}, i%1000*4096, p, 1); err != nil {
			return err
		}
		return d.Flush(context.Background(), 3)
	})
}

// TestCutMeanwhile reads with a size that is no longer true: another mount has cut the file, or
// made it longer.
func TestCutMeanwhile(t *testing.T) { harness.RunInVirtualTime(t, testCutMeanwhile) }

func testCutMeanwhile(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	m.write(0, 100_000)
	m.flush()
	got := make([]byte, 100_000)
	for _, size := range []int{10_000, 0} {
		c.Truncate(2, int64(size))
		if n, err := d.Read(t.Context(), 2, fid, 5000, got, 100_000); err != nil ||
			!bytes.Equal(got[:n], m.content[min(5000, size):size]) {
			t.Errorf("cut to %d: %d bytes, %v", size, n, err)
		}
	}
	m.write(0, 100_000)
	m.flush()
	if n, err := d.Read(t.Context(), 2, fid, 0, got, 10_000); err != nil || !bytes.Equal(got[:n], m.content) {
		t.Errorf("longer again: %d bytes, %v", n, err)
	}
}

// TestBlocksByKey opens a block for an extent that does not say with which key it is sealed. An
// extent that does must not get the block from memory.
func TestBlocksByKey(t *testing.T) { harness.RunInVirtualTime(t, testBlocksByKey) }

func testBlocksByKey(t *testing.T) {
	c := newCache(buf.New(1<<20), 1<<20, lcfs.BlockSize)
	load := func(epoch uint32) bool {
		e := &meta.Extent{Len: 10, Chunk: 1, Block: lcfs.ChunkHeaderSize, Sealed: 10, Epoch: epoch}
		s, load := c.getOrAdd(e, lcfs.FID{1}, 0, 0)
		if load {
			c.finishLoad(s, nil)
			c.release(s)
		}
		c.release(s)
		return load
	}
	if !load(0) || load(0) || !load(2) || load(2) || load(0) {
		t.Error("blocks are not kept, or shown for another key")
	}
}
