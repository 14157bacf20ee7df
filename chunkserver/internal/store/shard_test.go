package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"lukechampine.com/blake3"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// coded is chunk 1 with the code 2+2.
type coded struct {
	whole  Target
	salt   lcfs.Salt
	part   Part
	shards [][]byte // by number; the first is the whole chunk
}

func newCoded(length int) *coded {
	c := &coded{salt: lcfs.Salt{1, 2, 3}}
	b := make([]byte, length)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	seal.Header{Chunk: 1, Suite: 1, Salt: c.salt}.Append(b[:0])
	leaves := appendHashes(nil, merkle.BLAKE3, b)
	c.whole = Target{Header: [64]byte(b), Tree: merkle.BLAKE3, Length: uint32(length), Leaves: leaves,
		Root: merkle.RootOf(merkle.BLAKE3, leaves)}
	c.part.Code = erasure.Code{Data: 2, Parity: 2}
	span := c.part.Code.Span(uint32(length))
	c.shards = [][]byte{b, b[:span], b[span:], make([]byte, span), make([]byte, span)}
	for i, p := range c.shards[3:] {
		c.part.Code.Encode(erasure.Shard(3+i), p, c.shards[1:3])
		c.part.Roots[i] = merkle.RootOf(merkle.BLAKE3, appendHashes(nil, merkle.BLAKE3, p))
	}
	return c
}

var sample = newCoded(4*lcfs.LeafSize + 1000)

func (c *coded) target(s erasure.Shard, epoch lcfs.Epoch) Target {
	t := c.whole
	if t.Epoch = epoch; s != erasure.Whole {
		t.Part = c.part
		t.Part.Shard = s
	}
	return t
}

func (c *coded) growthTarget(epoch lcfs.Epoch) Target {
	t := c.target(erasure.Whole, epoch)
	t.Grow = true
	return t
}

// beginCopy returns a copy with all leaves written.
func (c *coded) beginCopy(h *harness, t Target) *Copy {
	h.t.Helper()
	made, err := h.BeginCopy(t)
	check(h.t, err)
	for i, leaf := range slices.Collect(slices.Chunk(c.shards[t.Part.Shard], lcfs.LeafSize)) {
		check(h.t, made.Write(i, leaf))
	}
	return made
}

func (c *coded) putReplica(h *harness, s erasure.Shard, epoch lcfs.Epoch) *Replica {
	h.t.Helper()
	check(h.t, c.beginCopy(h, c.target(s, epoch)).Finish())
	return c.checkReplica(h, s, epoch)
}

// checkReplica checks that the store has this replica, intact.
func (c *coded) checkReplica(h *harness, s erasure.Shard, epoch lcfs.Epoch) *Replica {
	h.t.Helper()
	r, err := h.Get(1)
	check(h.t, err)
	if r.Part() != c.target(s, epoch).Part || r.Epoch != epoch || r.isDamaged() {
		h.t.Fatalf("shard %d of epoch %d, want %d of %d; damaged: %v", r.Part().Shard, r.Epoch, s, epoch, h.Damaged())
	}
	got := make([]byte, r.Size())
	check(h.t, errors.Join(r.ReadFile(got, 0), r.Check(nil)))
	if !bytes.Equal(got, c.shards[s]) {
		h.t.Fatalf("shard %d has other bytes", s)
	}
	return r
}

// checkFileEndings checks the endings of the files in a folder of all disks.
func (h *harness) checkFileEndings(folder string, endings ...string) {
	h.t.Helper()
	var got []string
	for _, d := range h.disks {
		files, _ := filepath.Glob(d.path(folder, "*"))
		for _, f := range files {
			got = append(got, filepath.Ext(f))
		}
	}
	if slices.Sort(got); !slices.Equal(got, endings) {
		h.t.Errorf("%s has %q, want %q", folder, got, endings)
	}
}

func (h *harness) diskVersion() string {
	b, err := os.ReadFile(h.disks[0].path(VersionFile))
	check(h.t, err)
	return string(b)
}

// A reader that still has a replica after its conversion must not take it for damaged.
func TestReadBackReplaced(t *testing.T) {
	t.Parallel()
	h, c := newStore(t), sample
	old := c.putReplica(h, erasure.Whole, 5)
	for s := range erasure.Shard(2) {
		next := c.putReplica(h, s+1, 6+lcfs.Epoch(s))
		_, _, _, err := old.ReadBack()
		wantKind(t, "read back what was replaced", err, lcfs.NotFound)
		old = next
	}
}

// TestShardLife takes a replica through all forms.
func TestShardLife(t *testing.T) {
	t.Parallel()
	h, c := newStore(t), sample
	shared, err := c.putReplica(h, erasure.Whole, 5).Share()
	check(t, err)
	defer shared.Close()
	if h.diskVersion() != versionText {
		t.Errorf("without a shard: %q", h.diskVersion())
	}
	for s := range erasure.Shard(4) {
		r := c.putReplica(h, s+1, 6+lcfs.Epoch(s))
		if _, length, leaves, err := r.ReadBack(); length != c.whole.Length || !slices.Equal(leaves, c.whole.Leaves) ||
			!r.Proven(time.Hour) {
			t.Errorf("shard %d is not proven: %v", s+1, err)
		}
		_, err = r.Share()
		wantKind(t, "share a shard", err, lcfs.Invalid)
		_, err = h.Create(c.whole.Header, r.Epoch, merkle.BLAKE3)
		wantKind(t, "create over a shard", err, lcfs.Exist)
		wantKind(t, "cut a shard", h.Finalize(Final{Chunk: 1, Salt: c.salt, Epoch: r.Epoch, Length: 64}), lcfs.Corrupt)
		h.emptyTrashOf(t.Context(), r.disk(), 0)
		h.restart()
		c.checkReplica(h, s+1, r.Epoch)
		h.checkFileEndings("chunks/01", shardExt, shardLeavesExt)
	}
	if left, _ := io.ReadAll(shared); len(left) > 0 || h.diskVersion() != shardVersion {
		t.Errorf("a mount's descriptor keeps %d bytes; version %q", len(left), h.diskVersion())
	}
	check(t, c.beginCopy(h, c.growthTarget(9)).Finish())
	c.checkReplica(h, erasure.Whole, 9)
	h.checkFileEndings("chunks/01", chunkExt, leavesExt)
	h.emptyTrashOf(t.Context(), h.disks[0], time.Hour)
	h.checkFileEndings("trash", shardExt, shardLeavesExt)
	c.putReplica(h, 2, 10)
	h.Quarantine(1, 10)
	h.checkFileEndings("quarantine", shardExt, shardLeavesExt)
	c.putReplica(h, 3, 11)
	check(t, h.Erase(1, c.salt, 11))
	h.checkFileEndings("chunks/01")
}

// TestLateCopies: an order that has been overtaken changes nothing.
func TestLateCopies(t *testing.T) {
	t.Parallel()
	h, c := newStore(t), sample
	refused := func(what string, target Target, kind lcfs.Kind) {
		t.Helper()
		_, err := h.BeginCopy(target)
		wantKind(t, what, err, kind)
	}
	refused("grow nothing", c.growthTarget(6), lcfs.NotFound)
	late := c.beginCopy(h, c.target(erasure.Whole, 5))
	c.putReplica(h, 1, 6)
	wantKind(t, "finish an older copy", late.Finish(), lcfs.Exist)
	refused("an older copy", c.target(2, 5), lcfs.Exist)
	refused("another shard of the epoch", c.target(2, 6), lcfs.Exist)
	refused("grow another epoch", c.growthTarget(7), lcfs.NotFound)
	refused("a shard that the code lacks", c.target(5, 7), lcfs.Invalid)
	c.checkReplica(h, 1, 6)

	late = c.beginCopy(h, c.growthTarget(6))
	h.Quarantine(1, 6)
	wantKind(t, "grow after quarantine", late.Finish(), lcfs.NotFound)
	late = c.beginCopy(h, c.target(2, 7))
	check(t, h.Erase(1, c.salt, 7))
	wantKind(t, "finish after the erasure", late.Finish(), lcfs.NotFound)
	h.checkFileEndings("chunks/01")
	h.checkFileEndings("tmp")

	c.putReplica(h, 1, 8)
	late = c.beginCopy(h, c.growthTarget(8))
	reached, release := h.faults.Block("store.place", h.faults.Hits("store.place")+1)
	done := make(chan error)
	go func() { done <- late.Finish() }()
	<-reached
	go func() { done <- h.Erase(1, c.salt, 8) }()
	for begun := false; !begun; runtime.Gosched() {
		h.mu.RLock()
		begun = h.erased[1].epoch == 8
		h.mu.RUnlock()
	}
	release()
	check(t, errors.Join(<-done, <-done))
	h.checkFileEndings("chunks/01")
}

// TestReplacementFails: an error at any step leaves the earlier replica good. The exception is a
// shard whose file another shard has taken: it counts as unproven, and the next copy uses the file.
func TestReplacementFails(t *testing.T) {
	t.Parallel()
	c := sample
	for _, k := range []struct {
		old  erasure.Shard
		made Target
	}{{0, c.target(1, 6)}, {1, c.growthTarget(5)}, {1, c.target(1, 6)}, {1, c.target(3, 6)}} {
		h := newStore(t)
		c.putReplica(h, k.old, 5)
		fail := func(point string, hit int) {
			h.faults.Fail(point, h.faults.Hits(point)+hit, unix.ENOSPC)
			wantKind(t, point, c.beginCopy(h, k.made).Finish(), lcfs.NoSpace)
			h.checkFileEndings("tmp")
			h.restart()
		}
		for _, point := range []string{"store.copy", "store.leaves", "store.place"} {
			fail(point, 1)
			c.checkReplica(h, k.old, 5)
		}
		if fail("store.place", 2); k.made.Part.Shard != 3 {
			c.checkReplica(h, k.old, 5)
			continue
		}
		r, _ := h.Get(1)
		made, err := h.BeginCopy(k.made)
		check(t, err)
		if r.Proven(time.Hour) || made.Reuse(r) == 0 {
			t.Error("the file of the other shard is trusted, or not used")
		}
		check(t, made.Finish())
		c.checkReplica(h, 3, 6)
	}
}

func TestWrongParity(t *testing.T) {
	t.Parallel()
	h, c := newStore(t), sample
	c.putReplica(h, erasure.Whole, 5)
	made := c.beginCopy(h, c.target(3, 6))
	check(t, made.Write(1, c.shards[4][:lcfs.LeafSize]))
	wantKind(t, "finish", made.Finish(), lcfs.Corrupt)
	c.checkReplica(h, erasure.Whole, 5)
}

// TestShardDamage: a scrub finds a flipped bit in each region of both files, and a copy reuses what
// is intact.
func TestShardDamage(t *testing.T) {
	t.Parallel()
	h, c := newStore(t), sample
	epoch := lcfs.Epoch(5)
	try := func(s erasure.Shard, what string, restart bool, lost int, harm func(*Replica)) {
		t.Helper()
		epoch += 2
		r := c.putReplica(h, s, epoch)
		if harm(r); restart {
			h.restart()
			r, _ = h.Get(1)
		}
		_, _, leaves, _ := r.ReadBack()
		_ = r.Check(nil)
		if slices.Equal(leaves, c.whole.Leaves) || r.Proven(time.Hour) || len(h.Damaged()) == 0 && r.Epoch != 0 {
			t.Errorf("shard %d, %s: not noticed", s, what)
		}
		made, err := h.BeginCopy(c.target(s, epoch+1))
		check(t, err)
		defer made.Abort()
		if n := made.Reuse(r); n != len(made.leaves)-lost {
			t.Errorf("shard %d, %s: %d of %d leaves are reused", s, what, n, len(made.leaves))
		}
	}
	for s := erasure.Shard(1); s <= 4; s++ {
		for _, at := range []int{0, lcfs.LeafSize, len(c.shards[s]) - 1} {
			try(s, fmt.Sprint("byte ", at), false, 1, func(r *Replica) { damageFile(t, r.dataFile(), int64(at)) })
		}
		try(s, "cut", true, 1, func(r *Replica) { check(t, os.Truncate(r.dataFile(), int64(r.Size())-1)) })
		for _, restart := range []bool{false, true} {
			try(s, "no leaves", restart, 0, func(r *Replica) { check(t, os.Remove(r.leavesFile())) })
			for _, at := range []int64{122, shardHeadSize + 32*4} {
				try(s, fmt.Sprint("leaves at ", at), restart, 0, func(r *Replica) { damageFile(t, r.leavesFile(), at) })
			}
		}
	}
	try(4, "own leaves", false, 0, func(r *Replica) { damageFile(t, r.leavesFile(), shardHeadSize+32*6) })
	h.checkFileEndings("quarantine")

	check(t, os.Remove(h.disks[0].filePath(1, shardLeavesExt)))
	h.restart()
	check(t, h.Erase(1, c.salt, epoch))
	h.checkFileEndings("chunks/01")
}

// TestBothForms: a start finds the old and the new replica, on one disk or on two.
func TestBothForms(t *testing.T) {
	t.Parallel()
	flip := func(r *Replica) { damageFile(t, r.dataFile(), 100) }
	cut := func(r *Replica) { check(t, os.Truncate(r.dataFile(), 100)) }
	bare := func(r *Replica) { check(t, os.Remove(r.leavesFile())) }
	c, whole, shard := sample, []string{chunkExt, leavesExt}, []string{shardExt, shardLeavesExt}
	for name, k := range map[string]struct {
		old         erasure.Shard
		made        Target
		harm        func(made *Replica)
		wins        erasure.Shard
		quarantined []string
	}{
		"coded":               {0, c.target(3, 6), nil, 3, nil},
		"coded, rotten":       {0, c.target(3, 6), flip, 3, whole},
		"coded, cut":          {0, c.target(3, 6), cut, 3, whole},
		"coded, bare":         {0, c.target(3, 6), bare, 0, shard[:1]},
		"whole again":         {1, c.target(0, 6), nil, 0, nil},
		"grown":               {1, c.growthTarget(5), nil, 0, nil},
		"grown, rotten":       {1, c.growthTarget(5), flip, 0, shard},
		"grown, cut":          {1, c.growthTarget(5), cut, 1, whole},
		"grown, bare":         {1, c.growthTarget(5), bare, 1, whole[:1]},
		"coded after restore": {0, c.target(1, 1<<48), nil, 1, whole},
	} {
		for disks := 1; disks <= 2; disks++ {
			t.Run(fmt.Sprint(name, ", ", disks), func(t *testing.T) {
				h := newStore(t, []string{t.TempDir(), t.TempDir()}[:disks]...)
				c.putFirst(h, k.old)
				h.faults.Fail("store.replace", 1, nil)
				check(t, c.beginCopy(h, k.made).Finish())
				if r := c.checkReplica(h, k.made.Part.Shard, k.made.Epoch); k.harm != nil {
					k.harm(r)
				}
				h.restart()
				if r, err := h.Get(1); err != nil || r.Part().Shard != k.wins {
					t.Errorf("the winner is %+v, %v", r, err)
				}
				h.checkFileEndings("quarantine", k.quarantined...)
				ext := extensionsOf(k.wins != erasure.Whole)
				h.checkFileEndings("chunks/01", ext.data, ext.leaves)
			})
		}
	}
}

// putFirst puts a replica of epoch 5 on the first disk, and makes the last disk get the next one.
func (c *coded) putFirst(h *harness, s erasure.Shard) {
	last := h.disks[len(h.disks)-1]
	if last != h.disks[0] {
		last.late.Add(1)
		defer h.disks[0].late.Add(1)
		defer last.late.Add(-1)
	}
	c.putReplica(h, s, 5)
}

// TestShardOnFullDisk: a replacement or a growth without room leaves the earlier replica good.
func TestShardOnFullDisk(t *testing.T) {
	h, c := newStore(t, smallDisk(t)), newCoded(4<<20)
	ballast := h.disks[0].path("ballast")
	for _, k := range []struct {
		old  erasure.Shard
		made Target
	}{{0, c.target(1, 6)}, {1, c.growthTarget(6)}} {
		if k.old == erasure.Whole {
			c.putReplica(h, k.old, 5)
		}
		made := c.beginCopy(h, k.made)
		h.emptyTrashOf(t.Context(), h.disks[0], 0)
		wantKind(t, "fill the disk", lcfs.E("", lcfs.KindOf(os.WriteFile(ballast, make([]byte, 32<<20), 0o600)), nil),
			lcfs.NoSpace)
		wantKind(t, "finish", made.Finish(), lcfs.NoSpace)
		_, err := h.BeginCopy(k.made)
		wantKind(t, "begin", err, lcfs.NoSpace)
		check(t, os.Remove(ballast))
		h.restart()
		c.checkReplica(h, k.old, 5+lcfs.Epoch(k.old))
		check(t, c.beginCopy(h, k.made).Finish())
		c.checkReplica(h, k.made.Part.Shard, 6)
	}
	h.checkFileEndings("quarantine")
}

// TestLongerShard: masters from a backup know a shorter chunk. The shard outlives the trash.
func TestLongerShard(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	sample.putReplica(h, 2, 5)
	newCoded(1000+2*lcfs.LeafSize).putReplica(h, erasure.Whole, 1<<48)
	h.emptyTrashOf(t.Context(), h.disks[0], 0)
	h.checkFileEndings("quarantine", shardExt, shardLeavesExt)
	kept, _ := filepath.Glob(h.disks[0].path("quarantine", "*"+shardExt))
	if b, err := os.ReadFile(kept[0]); !bytes.Equal(b, sample.shards[2]) {
		t.Errorf("%d bytes are kept, %v", len(b), err)
	}
}

func TestParityRoots(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	for i, c := range []*coded{sample, newCoded(2<<20 + 1), newCoded(3 << 20)} {
		r := c.putReplica(h, erasure.Whole, lcfs.Epoch(5+i))
		r.resetChecked()
		roots, err := r.ParityRoots(c.part.Code)
		if !slices.Equal(roots, c.part.Roots[:]) || !r.Proven(time.Hour) {
			t.Errorf("%d bytes: roots %v, %v", r.Length(), roots, err)
		}
		_, err = r.ParityRoots(erasure.Code{Data: 9, Parity: 1})
		wantKind(t, "no code", err, lcfs.Invalid)
		damageFile(t, r.dataFile(), int64(r.Length())-1)
		_, err = r.ParityRoots(c.part.Code)
		wantKind(t, "damaged", err, lcfs.Corrupt)
		if len(h.ToCheck()) != i+1 {
			t.Error("no check is queued")
		}
	}
}

func TestShardsInIndex(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	d := h.disks[0]
	sample.putReplica(h, 3, 5)
	putReplica(t, d, 0x101, 5)
	putReplica(t, d, 0x201, 5)
	x, err := d.openIndex(1, time.Now().Add(time.Hour))
	check(t, err)
	check(t, errors.Join(x.indexAllFiles(), x.write(), x.dir.Close()))
	h.restart()
	if n := h.disks[0].read.Load(); n != 0 || len(h.All()) != 3 {
		t.Errorf("%d files are read for %d replicas", n, len(h.All()))
	}
	sample.checkReplica(h, 3, 5)
}

func readGolden(t testing.TB, name string) []byte {
	text, err := os.ReadFile(filepath.Join("testdata", name))
	check(t, err)
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	check(t, err)
	return b
}

func TestShardGolden(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile(sample.putReplica(newStore(t), 4, 5).leavesFile())
	check(t, err)
	if !bytes.Equal(b, readGolden(t, "shardleaves.hex")) {
		t.Errorf("the format has changed: %x", b)
	}
	for i := range 8 * len(b) {
		b[i/8] ^= 1 << (i % 8)
		if _, _, err := parseLeaves(b); err == nil {
			t.Errorf("bit %d may flip", i)
		}
		b[i/8] ^= 1 << (i % 8)
	}
}

// TestFirstFormat opens a directory that a release without shards has written.
func TestFirstFormat(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/format1")))
	h := newStore(t, dir)
	for id, state := range map[lcfs.ChunkID]State{1: Good, 2: Frozen} {
		r, err := h.Get(id)
		check(t, err)
		if got, length, _ := r.Status(); got != state || length != 164 || r.Epoch != 5 || r.IsShard() {
			t.Errorf("chunk %d: %+v", id, r)
		}
		check(t, r.Check(nil))
	}
	if h.diskVersion() != "lcfs chunkserver 1\n" {
		t.Errorf("the version has become %q", h.diskVersion())
	}
}

// FuzzShardLeaves repairs the checksum, so that the fuzzer reaches the fields.
func FuzzShardLeaves(f *testing.F) {
	f.Add(readGolden(f, "shardleaves.hex"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if b = bytes.Clone(b); len(b) >= shardHeadSize {
			sum := blake3.Sum256(b[:shardHeadSize-sumSize])
			copy(b[shardHeadSize-sumSize:], sum[:sumSize])
		}
		h, leaves, err := parseLeaves(b)
		if err != nil {
			return
		}
		if off, n := h.Part.Code.Range(h.Length, h.Part.Shard); h.Part.isShard() && (n == 0 || off+n > h.Length) {
			t.Errorf("%+v has %d bytes from %d", h, n, off)
		}
		if again, _, err := parseLeaves(appendLeaves(h.appendTo(nil), leaves)); err != nil || again != h {
			t.Errorf("%+v becomes %+v, %v", h, again, err)
		}
	})
}
