package filedata

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// compressing makes the model write such bytes, with the rule on.
func (m *model) compressing(fill func(*rand.Rand, []byte)) *model {
	m.fill, m.rules = fill, Rules{Compress: true}
	return m
}

func (m *model) extents() []meta.Extent {
	list, _, _ := m.c.Extents(m.t.Context(), m.ino, everything)
	return list
}

func (m *model) countCompressed() (bytes int) {
	for _, e := range m.extents() {
		if e.Slot() != 0 {
			bytes += int(e.Len)
		}
	}
	return bytes
}

// TestModelCompressed runs the model near and far, with lagging and failing servers, while the rule
// changes.
func TestModelCompressed(t *testing.T) {
	for i := range uint64(4) {
		c := chunktest.New(t.Errorf)
		c.Near, c.Lag = i == 0, i == 1
		var appends atomic.Int32
		c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
			if i == 3 && op == chunktest.OpAppend && appends.Add(1)%20 == 0 {
				return lcfs.Errorf("append", lcfs.Unavailable, "planned")
			}
			return nil
		}
		cfg := newConfig(c, int64(i%2)*16<<20)
		if i == 2 {
			cfg.Line = func() client.Line { return client.Line{RoundTrip: 20 * time.Millisecond} }
		}
		d := New(cfg)
		var running sync.WaitGroup
		running.Go(func() { _ = d.Run(t.Context()) })
		t.Cleanup(running.Wait)
		m := newModel(t, d, c, 2, harness.Seed(t)+i).compressing(harness.FillMixed)
		for step := range 300 {
			m.rules.Compress = step/30%4 != 1
			m.doRandomStep(3 << 20)
		}
		m.compressing(harness.FillText).write(len(m.content), 100<<10)
		if m.check(); m.countCompressed() == 0 {
			t.Error("nothing is compressed")
		}
		if writes, _, _ := d.Memory(); writes != 0 {
			t.Errorf("%d bytes are still counted for writes", writes)
		}
	}
}

// TestCompressedStream checks that the jobs of a large file keep their order, that their flush does
// not wait for a later commit, and that a random read fetches one slot.
func TestCompressedStream(t *testing.T) { harness.RunInVirtualTime(t, testCompressedStream) }

func testCompressedStream(t *testing.T) {
	d, c := startData(t, 0)
	m, began := newModel(t, d, c, 2, 1).compressing(func(_ *rand.Rand, p []byte) { p[0] = 1 }), time.Now()
	m.content = make([]byte, 0, 40<<20)
	for off := 0; off < 40<<20; off += 1 << 20 {
		m.write(off, 1<<20)
	}
	m.flush()
	if list := m.extents(); len(list) != 1 || list[0].Slot() != 1024 || time.Since(began) >= time.Second {
		t.Fatalf("after %v, the extents are %+v", time.Since(began), list)
	}
	m.read(20<<20+5000, 4096)
	if n := c.Count().ReadBytes; n != 1024+lcfs.BlockOverhead {
		t.Errorf("a random read has fetched %d bytes", n)
	}
	m.check()
}

// TestSyncedWritesStayPlain also reads a compressed write that only the masters have, as redo.
func TestSyncedWritesStayPlain(t *testing.T) { harness.RunInVirtualTime(t, testSyncedWritesStayPlain) }

func testSyncedWritesStayPlain(t *testing.T) {
	d, c := startData(t, 0)
	c.Lag = true
	for i, want := range []struct {
		size, compressed int
		synced           bool
	}{{60 << 10, 0, true}, {60 << 10, 60 << 10, false}, {70 << 10, 70 << 10, true}} {
		m, redo := newModel(t, d, c, lcfs.Ino(2+i), 1).compressing(harness.FillText), c.Count().Redo
		if m.write(0, want.size); want.synced {
			_ = d.Fsync(t.Context(), m.ino) // check finds a loss
		}
		if m.check(); m.countCompressed() != want.compressed || c.Count().Redo == redo {
			t.Errorf("%+v: %d bytes are compressed; %+v", want, m.countCompressed(), c.Count())
		}
	}
}

// TestAppendIsOneExtent: a commit of several extents may be split, and let another append in.
func TestAppendIsOneExtent(t *testing.T) { harness.RunInVirtualTime(t, testAppendIsOneExtent) }

func testAppendIsOneExtent(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1)
	m.content = make([]byte, 1<<20)
	harness.FillText(m.rnd, m.content[:512<<10])
	if err := d.Append(t.Context(), 2, fid, Rules{Compress: true}, m.content, 1, func() {}); err != nil {
		t.Fatal(err)
	}
	if m.check(); len(m.extents()) != 1 || m.countCompressed() == 0 {
		t.Errorf("the extents are %+v", m.extents())
	}
}

func TestResealAndCodecs(t *testing.T) { harness.RunInVirtualTime(t, testResealAndCodecs) }

func testResealAndCodecs(t *testing.T) {
	d, c := startData(t, 0)
	m, ctx, on := newModel(t, d, c, 2, 1).compressing(harness.FillText), t.Context(), Rules{Compress: true}
	m.write(0, 300<<10)
	m.flush()
	m.write(100<<10, 50<<10)
	_ = d.Fsync(ctx, 2) // check finds a loss
	step := func(what string, err error, want int) {
		t.Helper()
		if m.check(); err != nil || m.countCompressed() != want {
			t.Fatalf("%s: %v; %d bytes are compressed, want %d", what, err, m.countCompressed(), want)
		}
	}
	step("a move keeps each codec", d.Move(ctx, 2, fid, on, m.extents(), chunkio.AnyGroup), 250<<10)
	step("a mixture without the rule", d.Reseal(ctx, 2, fid, Rules{}, m.extents()), 0)
	step("with the rule", d.Reseal(ctx, 2, fid, on, m.extents()), 300<<10)
	step("compressed bytes without the rule", d.Reseal(ctx, 2, fid, Rules{}, m.extents()), 0)
	m.rules = Rules{}
	m.write(0, 100)
	m.flush()
	step("with bytes that no rule has covered", d.Reseal(ctx, 2, fid, on, m.extents()), 0)
	step("the same again", d.Reseal(ctx, 2, fid, on, m.extents()), 0)
}

// TestMoveKeepsBorders moves bytes that shrink only within the borders of their blocks.
func TestMoveKeepsBorders(t *testing.T) { harness.RunInVirtualTime(t, testMoveKeepsBorders) }

func testMoveKeepsBorders(t *testing.T) {
	const half = lcfs.BlockSize / 2
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1).compressing(func(rnd *rand.Rand, p []byte) {
		for ; len(p) > half; p = p[2*half:] {
			harness.FillRandom(rnd, p[:half])
			copy(p[half:], p[:half])
		}
	})
	m.write(0, 1<<20)
	m.flush()
	slice, before := m.extents()[0].Slice(lcfs.Range{Off: half, Len: 1<<20 - half}), c.Stored()
	err := d.Move(t.Context(), 2, fid, Rules{}, []meta.Extent{slice}, chunkio.AnyGroup)
	if m.check(); err != nil || c.Stored()-before > slice.Weight()+half {
		t.Errorf("%v: a slice of weight %d has taken %d bytes", err, slice.Weight(), c.Stored()-before)
	}
}

// TestForgedExtents has a member write slots that do not expand, and extents with other codecs.
// Only the kind Corrupt blames a replica.
func TestForgedExtents(t *testing.T) { harness.RunInVirtualTime(t, testForgedExtents) }

func testForgedExtents(t *testing.T) {
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1).compressing(harness.FillText)
	m.write(0, 20<<10)
	m.check()
	good := m.extents()[0]
	for name, forged := range map[string]struct {
		change func(*meta.Extent)
		want   lcfs.Kind
	}{
		"a frame with fewer bytes": {func(e *meta.Extent) { e.Sealed++ }, lcfs.IO},
		"a frame with more bytes":  {func(e *meta.Extent) { e.Sealed, e.Len = e.Sealed-1, e.Len-1 }, lcfs.IO},
		"no slot":                  {func(e *meta.Extent) { e.Flags = 0 }, lcfs.IO},
		"a slot beyond the block":  {func(e *meta.Extent) { e.Flags = 255 }, lcfs.IO},
		"an unknown codec":         {func(e *meta.Extent) { e.Codec = 2 }, lcfs.IO},
		"a smaller slot":           {func(e *meta.Extent) { e.Flags-- }, lcfs.Corrupt},
		"a slot as a plain block": {func(e *meta.Extent) {
			e.Sealed, e.Len, e.Codec, e.Flags = uint32(e.Slot()), uint32(e.Slot()), 0, 0
		}, lcfs.Corrupt},
	} {
		e := good
		forged.change(&e)
		if _, err := d.ReadOldExtent(t.Context(), fid, e); lcfs.KindOf(err) != forged.want {
			t.Errorf("%s: %v, want kind %v", name, err, forged.want)
		}
	}
}

// TestTailFollowsBody ends a large file with a write that stays plain. No commit may show the end
// of the file before its middle.
func TestTailFollowsBody(t *testing.T) {
	c := chunktest.New(t.Errorf)
	c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		list, size, _ := c.Extents(t.Context(), 2, everything)
		for _, e := range list {
			size -= int64(e.Len)
		}
		if op == chunktest.OpDone && size != 0 {
			t.Errorf("a commit leaves a hole of %d bytes", size)
		}
		return nil
	}
	d := New(newConfig(c, 0))
	defer d.Close()
	m := newModel(t, d, c, 2, 1).compressing(harness.FillText)
	m.write(0, 16<<20+100)
	m.check()
}

// TestFarReadCountsStoredBytes checks that a far reader of text asks as far ahead, and for as much
// at once, as the line carries in stored bytes.
func TestFarReadCountsStoredBytes(t *testing.T) {
	harness.RunInVirtualTime(t, testFarReadCountsStoredBytes)
}

func testFarReadCountsStoredBytes(t *testing.T) {
	const size, step = 24 << 20, 128 << 10
	d, c := startData(t, 0)
	m := newModel(t, d, c, 2, 1).compressing(harness.FillText)
	m.write(0, size)
	m.flush()
	c.CloseAll()
	cfg := newConfig(c, 256<<20)
	cfg.Line = func() client.Line { return client.Line{RoundTrip: 20 * time.Millisecond, Rate: 2e6} } // 4 MiB ahead
	m.d = New(cfg)
	defer m.d.Close()
	for off := 0; off < size/2; off += step {
		m.read(off, step)
		synctest.Wait()
	}
	var stored int64
	for _, e := range m.extents() {
		stored += e.Weight()
	}
	if got := c.Count(); int64(got.ReadBytes) < stored || got.Reads > 14 {
		t.Errorf("%d requests have fetched %d of %d stored bytes", got.Reads, got.ReadBytes, stored)
	}
}
