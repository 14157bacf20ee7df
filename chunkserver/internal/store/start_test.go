package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// fillDisk puts n finalized replicas on a disk, as quickly as that goes. Their bytes are missing.
func fillDisk(t testing.TB, dir string, o Owner, n int) {
	t.Helper()
	check(t, Format(dir, o))
	d := &disk{dir: dir}
	for n := range 256 {
		check(t, os.MkdirAll(d.folderPath(uint8(n)), 0o700))
	}
	for i := range n {
		putReplica(t, d, lcfs.ChunkID(1<<48|i+1), 5)
	}
}

// putReplica puts one replica on a disk, in place of another one if there is one.
func putReplica(t testing.TB, d *disk, id lcfs.ChunkID, epoch lcfs.Epoch) {
	t.Helper()
	h := seal.Header{Chunk: id, Suite: 1, Salt: lcfs.NewSalt()}
	leaves := make([]lcfs.Hash, 1)
	head := leavesHead{Tree: merkle.BLAKE3, State: Good, Length: 64, Epoch: epoch,
		Root: merkle.RootOf(merkle.BLAKE3, leaves)}
	h.Append(head.Header[:0])
	temporary := d.path("tmp", "new")
	check(t, os.WriteFile(temporary, appendLeaves(head.appendTo(nil), leaves), 0o600))
	check(t, os.Rename(temporary, d.leavesFile(id)))
	check(t, os.WriteFile(d.chunkFile(id), nil, 0o600))
	check(t, os.Truncate(d.chunkFile(id), 64))
}

// buildIndex has the index of a disk made as if all on it had rested for long.
func buildIndex(t testing.TB, dir string) {
	t.Helper()
	d := &disk{dir: dir}
	for n := range 256 {
		x, err := d.openIndex(uint8(n), time.Now().Add(time.Hour))
		check(t, err)
		check(t, errors.Join(x.indexAllFiles(), x.write(), x.dir.Close()))
	}
}

// TestStartReadsNoLeaves: however many replicas there are, a start reads none of their files.
func TestStartReadsNoLeaves(t *testing.T) {
	t.Parallel()
	for _, n := range []int{50, 500} {
		dir, o := t.TempDir(), Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}
		fillDisk(t, dir, o, n)
		buildIndex(t, dir)
		s, err := Open(Config{Owner: o, Disks: []string{dir}})
		check(t, err)
		if got, read := len(s.All()), s.disks[0].read.Load(); got != n || read > 0 {
			t.Errorf("%d replicas: %d found, %d files read", n, got, read)
		}
		s.Close()
	}
}

// TestForeignFiles: another user's replicas stay in place until this user may read them, and RanAs
// reports them to --hand-to.
func TestForeignFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to have another user's files")
	}
	h := newStore(t)
	d := h.disks[0]
	if !RanAs(h.cfg.Disks, 0) || RanAs(h.cfg.Disks, 4711) {
		t.Error("the last process was root's")
	}
	check(t, os.Mkdir(d.folderPath(1), 0o755))
	putReplica(t, d, 1, 5)
	for dir := d.path("chunks"); dir != os.TempDir(); dir = filepath.Dir(dir) {
		check(t, os.Chmod(dir, 0o755)) // the files themselves are root's alone
	}
	ended := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		_, _ = unix.SetfsuidRetUid(4711)
		ended <- scanFolder(h.Store, d, 1)
	}()
	if err := <-ended; !errors.Is(err, fs.ErrPermission) {
		t.Errorf("another user's files: %v", err)
	}
	check(t, os.WriteFile(d.path(foreignFile), nil, 0o600))
	if RanAs(h.cfg.Disks, 0) {
		t.Error("all files are said to be readable")
	}
	h.restart()
	if _, err := h.Get(1); err != nil || !RanAs(h.cfg.Disks, 0) {
		t.Errorf("once they can be read: %v", err)
	}
}

// known is all that a store says of a replica after a start.
type known struct {
	header  [lcfs.ChunkHeaderSize]byte
	epoch   lcfs.Epoch
	state   State
	length  uint32
	root    lcfs.Hash
	checked time.Time
	damage  string
}

func knownAfterStart(t *testing.T, cfg Config) map[lcfs.ChunkID]known {
	t.Helper()
	s, err := Open(cfg)
	check(t, err)
	defer s.Close()
	all := map[lcfs.ChunkID]known{}
	for _, r := range s.All() {
		k := known{header: r.Header, epoch: r.Epoch, checked: r.Checked(), damage: s.damaged[r]}
		k.state, k.length, k.root = r.Status()
		all[r.ID] = k
	}
	return all
}

// TestIndexDecidesNothing changes disks in every way in which they change without their index, and
// the index, too: each start finds what one without an index finds.
func TestIndexDecidesNothing(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 2))
	cfg := Config{Owner: Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}, Disks: []string{t.TempDir(), t.TempDir()}}
	for _, dir := range cfg.Disks {
		fillDisk(t, dir, cfg.Owner, 0)
		check(t, os.Mkdir(dir+"/index", 0o700))
	}
	const folders, chunks = 3, 12
	changes := []func(d *disk, id lcfs.ChunkID){
		func(d *disk, id lcfs.ChunkID) { putReplica(t, d, id, lcfs.Epoch(rnd.IntN(100))) },
		func(d *disk, id lcfs.ChunkID) { putReplica(t, d, id, lcfs.Epoch(rnd.IntN(100))) },
		func(d *disk, id lcfs.ChunkID) { os.Remove(d.chunkFile(id)) },
		func(d *disk, id lcfs.ChunkID) { os.Remove(d.leavesFile(id)) },
		func(d *disk, id lcfs.ChunkID) { os.Truncate(d.chunkFile(id), 64+rnd.Int64N(2)) },
		func(d *disk, id lcfs.ChunkID) { os.Chtimes(d.leavesFile(id), time.Time{}, time.Unix(rnd.Int64N(9), 0)) },
		func(d *disk, id lcfs.ChunkID) { corruptByte(d.leavesFile(id), rnd) },
		func(d *disk, id lcfs.ChunkID) { corruptByte(d.indexFile(uint8(id)), rnd) },
		func(d *disk, id lcfs.ChunkID) { os.Truncate(d.indexFile(uint8(id)), rnd.Int64N(3*indexEntry)) },
		func(d *disk, id lcfs.ChunkID) { // of another folder or disk
			from := disk{dir: cfg.Disks[rnd.IntN(2)]}
			b, _ := os.ReadFile(from.indexFile(uint8(rnd.IntN(folders))))
			os.WriteFile(d.indexFile(uint8(id)), b, 0o600)
		},
	}
	for step := range 30 {
		for range rnd.IntN(6) {
			id := lcfs.ChunkID(rnd.IntN(chunks)<<8 | rnd.IntN(folders))
			changes[rnd.IntN(len(changes))](&disk{dir: cfg.Disks[rnd.IntN(2)]}, id)
		}
		got := knownAfterStart(t, cfg)
		for _, dir := range cfg.Disks {
			check(t, os.Rename(dir+"/index", dir+"/old"))
		}
		want := knownAfterStart(t, cfg)
		if !maps.Equal(got, want) {
			t.Fatalf("step %d: with an index %v, without %v", step, got, want)
		}
		for _, dir := range cfg.Disks {
			check(t, errors.Join(os.RemoveAll(dir+"/index"), os.Rename(dir+"/old", dir+"/index")))
			if rnd.IntN(3) == 0 {
				buildIndex(t, dir)
			}
			waitForTick(t, dir)
		}
	}
}

// corruptByte changes a byte of a file, if there is one.
func corruptByte(path string, rnd *rand.Rand) {
	if b, err := os.ReadFile(path); err == nil && len(b) > 0 {
		b[rnd.IntN(len(b))]++
		_ = os.WriteFile(path, b, 0o600)
	}
}

// waitForTick returns when what is changed from now on has a later time than what was before.
func waitForTick(t *testing.T, dir string) {
	var first time.Time
	for {
		check(t, os.WriteFile(dir+"/tmp/tick", nil, 0o600))
		st, err := os.Stat(dir + "/tmp/tick")
		check(t, err)
		if first.IsZero() {
			first = st.ModTime()
		} else if st.ModTime().After(first) {
			return
		}
	}
}

func BenchmarkGrowthStart(b *testing.B) {
	for _, n := range []int{2_000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			dir, o := b.TempDir(), Owner{CID: lcfs.ClusterID{1}, Server: "cs-1"}
			fillDisk(b, dir, o, n)
			buildIndex(b, dir)
			for b.Loop() {
				s, err := Open(Config{Owner: o, Disks: []string{dir}})
				check(b, err)
				if got := len(s.All()); got != n || s.disks[0].read.Load() > 0 {
					b.Fatalf("%d replicas, %d read", got, s.disks[0].read.Load())
				}
				s.Close()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/unit")
		})
	}
}
