package offsite

import (
	"bytes"
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

var errCut = lcfs.Errorf("test", lcfs.Unavailable, "the line is cut")

type memoryFile struct {
	data                  []byte
	modified, lockedUntil time.Time
}

// memoryBucket is a Destination in memory.
type memoryBucket struct {
	// before may fail a request, or an entry of a listing. It runs with mu held.
	before func(op, name string) error

	mu       sync.Mutex
	clock    int64
	files    map[string]memoryFile
	synced   map[string]memoryFile
	versions map[string][]memoryFile // nil: no versioning
}

func (b *memoryBucket) serve(op, name string, f func()) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.before != nil {
		if err := b.before(op, name); err != nil {
			return err
		}
	}
	f()
	return nil
}

func (b *memoryBucket) remove(name string) {
	if old, ok := b.files[name]; ok && b.versions != nil {
		b.versions[name] = append(b.versions[name], old)
	}
	delete(b.files, name)
}

func (b *memoryBucket) store(name string, data []byte, lockUntil time.Time) {
	b.remove(name)
	b.clock++
	b.files[name] = memoryFile{data, time.Unix(b.clock, 0), lockUntil}
}

func (b *memoryBucket) Put(_ context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return b.serve("put", name, func() { b.store(name, data, lockUntil) })
}

func (b *memoryBucket) Get(_ context.Context, name, version string, off, length int64) (io.ReadCloser, error) {
	var f memoryFile
	var ok bool
	err := b.serve("get", name, func() {
		f, ok = b.files[name]
		if i, err := strconv.Atoi(version); err == nil {
			f, ok = b.versions[name][i], true
		}
	})
	if err == nil && !ok {
		err = lcfs.NotFound
	}
	return io.NopCloser(io.NewSectionReader(bytes.NewReader(f.data), off, length)), err
}

func (b *memoryBucket) list(prefix string, collect func() []File, f func(File) error) error {
	var all []File
	err := b.serve("list", prefix, func() { all = collect() })
	for _, file := range all {
		if err == nil && strings.HasPrefix(file.Name, prefix) {
			if err = b.serve("entry", file.Name, func() {}); err == nil {
				err = f(file)
			}
		}
	}
	return err
}

func (b *memoryBucket) List(_ context.Context, folder string, f func(File) error) error {
	return b.list(folder, func() (all []File) {
		for name, file := range b.files {
			all = append(all, File{Name: name, Size: int64(len(file.data)), Modified: file.modified})
		}
		return all
	}, f)
}

func (b *memoryBucket) ListVersions(_ context.Context, prefix string, f func(File) error) error {
	return b.list(prefix, func() (all []File) {
		for name, versions := range b.versions {
			for i, file := range slices.Backward(versions) {
				all = append(all, File{name, strconv.Itoa(i), int64(len(file.data)), file.modified})
			}
		}
		return all
	}, f)
}

func (b *memoryBucket) Delete(_ context.Context, name string) error {
	return b.serve("delete", name, func() { b.remove(name) })
}

func (b *memoryBucket) Lock(_ context.Context, name string, until time.Time) error {
	return b.serve("lock", name, func() { b.files[name] = memoryFile{b.files[name].data, b.files[name].modified, until} })
}

func (b *memoryBucket) Sync(context.Context) error {
	return b.serve("sync", "", func() { b.synced = maps.Clone(b.files) })
}

// cutPower has the worst outcome: of the changes since Sync, only new copies and deletions of
// objects stay.
func (b *memoryBucket) cutPower() {
	maps.DeleteFunc(b.files, func(name string, _ memoryFile) bool {
		return strings.Contains(name, objectsFolder) && b.synced[name].data == nil
	})
	for name, f := range b.synced {
		if !strings.Contains(name, objectsFolder) && name != markerName {
			b.files[name] = f
		}
	}
}

// world is a Cluster and its destination. Its state has a segment for each chunk, with the chunk's
// Ref.
type world struct {
	t      testing.TB
	bucket *memoryBucket
	config RunConfig
	owner  *keys.Identity
	ring   *keys.Keyring

	last    lcfs.ChunkID // counts as open
	chunks  map[lcfs.ChunkID][]byte
	broken  map[lcfs.ChunkID]error
	states  map[string]bool // the rows of all scans
	scanned func()
	lockErr error
}

func newWorld(t testing.TB) *world {
	w := &world{t: t, bucket: &memoryBucket{files: map[string]memoryFile{}}, chunks: map[lcfs.ChunkID][]byte{},
		broken: map[lcfs.ChunkID]error{}, states: map[string]bool{}, scanned: func() {}}
	var err error
	w.owner, err = keys.NewIdentity()
	w.must(err)
	w.ring, err = keys.Format(w.owner, keys.DefaultParams())
	w.must(err)
	w.config = RunConfig{Destination: w.bucket, Cluster: w, Memory: Memory{Copies: map[uint64]bool{}},
		Claim: Claim{Owner: Owner{w.ring.VID(), lcfs.ClusterID{1}}, Create: true, Keep: retention.Rule{Last: 2}}}
	w.addChunk(100)
	w.addChunk(100)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) addChunk(length int) Ref {
	w.last++
	w.chunks[w.last] = make([]byte, length)
	rand.NewChaCha8([32]byte{byte(w.last)}).Read(w.chunks[w.last])
	copy(w.chunks[w.last], "LCFSCHNK\x01\x00\x00\x00\x00\x00\x00\x00")
	return w.chunk(w.last).Ref
}

func (w *world) replaceLastChunk() {
	delete(w.chunks, w.last)
	w.addChunk(100)
}

func (w *world) chunk(id lcfs.ChunkID) Chunk {
	r, _ := hashContent(w.chunks[id])
	return Chunk{id, r}
}

func (w *world) ListChunks(_ context.Context, f func(Chunk)) error {
	for id := range w.chunks {
		if id != w.last {
			f(w.chunk(id))
		}
	}
	return nil
}

func (w *world) ScanState(_ context.Context, f func(StatePart) error) error {
	var rows []byte
	err := f(StatePart{MastersKey: [keySize]byte{7}, Keyring: w.ring})
	for _, id := range slices.Sorted(maps.Keys(w.chunks)) {
		if c := w.chunk(id); err == nil {
			rows, err = c.appendTo(rows), f(StatePart{Rows: c.appendTo(nil), Chunks: []Chunk{c}})
		}
	}
	w.states[string(rows)] = true
	w.scanned()
	return err
}

func (w *world) ReadChunk(_ context.Context, id lcfs.ChunkID, dst []byte, accept func() bool) error {
	if copy(dst, w.chunks[id]) == 0 || !accept() {
		return lcfs.NotFound
	}
	return w.broken[id]
}

func (w *world) ConfirmLock(context.Context) error { return w.lockErr }

func (w *world) RememberCopies(_ context.Context, add, drop []uint64) error {
	for _, id := range add {
		w.config.Copies[id] = true
	}
	for _, id := range drop {
		delete(w.config.Copies, id)
	}
	return w.lockErr
}

func (w *world) run() Result {
	w.t.Helper()
	r, err := Run(w.t.Context(), w.config)
	w.must(err)
	return r
}

func (w *world) wantRunError(kind lcfs.Kind) Result {
	w.t.Helper()
	r, err := Run(w.t.Context(), w.config)
	if lcfs.KindOf(err) != kind {
		w.t.Fatalf("the run ends with %v, want %v", err, kind)
	}
	return r
}

func (w *world) check(all bool) *Report {
	w.t.Helper()
	r, err := Check(w.t.Context(), w.bucket, all, nil)
	w.must(err)
	return &r
}

// restore reads a copy's state and chunks. Wrong bytes fail the test.
func (w *world) restore(c Copy) error {
	w.t.Helper()
	s, err := OpenCopy(w.t.Context(), w.bucket, c, w.owner)
	if err != nil {
		return err
	}
	defer s.Close()
	var rows bytes.Buffer
	if err := s.WriteRows(w.t.Context(), &rows, nil); err != nil {
		return err
	}
	if !w.states[rows.String()] || s.MastersKey != [keySize]byte{7} {
		w.t.Fatalf("%s has a state that never was", c.Name)
	}
	for row := range slices.Chunk(rows.Bytes(), refSize) {
		b, err := ReadObject(w.t.Context(), w.bucket, parseRef(row), nil)
		if err != nil {
			return err
		}
		if is, _ := hashContent(b); is != parseRef(row) {
			w.t.Fatalf("%s has a wrong chunk", c.Name)
		}
	}
	return nil
}

func (w *world) listCopies() []Copy {
	w.t.Helper()
	copies, err := ListCopies(w.t.Context(), w.bucket)
	w.must(err)
	return copies
}

func (w *world) removeCopy(c Copy) {
	w.bucket.remove(c.Name)
	w.bucket.remove(spareFolder + c.Name)
}

// restoreAll restores each complete copy, and returns the numbers of all.
func (w *world) restoreAll() (numbers []uint64) {
	w.t.Helper()
	for _, c := range w.listCopies() {
		if numbers = append(numbers, c.Number); c.MissingChunks == 0 {
			w.must(w.restore(c))
		}
	}
	return numbers
}

func (w *world) wantCopies(numbers ...uint64) {
	w.t.Helper()
	if got := w.restoreAll(); !slices.Equal(got, numbers) {
		w.t.Fatalf("the destination has the copies %v, want %v", got, numbers)
	}
}
