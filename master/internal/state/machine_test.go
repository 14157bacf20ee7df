package state

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestSnapshot takes snapshots with rows in every place they can be: the store, a
// frozen generation, the newest.
func TestSnapshot(t *testing.T) {
	w := newWorkload(t, 99)
	defer w.m.Close()
	for range 300 {
		w.step()
	}
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	for range 100 {
		w.step()
	}
	w.m.mu.Lock()
	w.m.freezeGeneration()
	w.m.mu.Unlock()
	for range 100 {
		w.step()
	}
	want, applied, content := digestRows(w.m), w.m.AppliedIndex(), w.content()
	s, err := w.m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	for range 100 { // not in it
		w.step()
	}
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := s.Stream(&b); err != nil {
		t.Fatal(err)
	}

	other, _ := newFormattedMachine(t)
	defer func() { other.Close() }()
	old := digestRows(other)
	for _, bad := range [][]byte{nil, b.Bytes()[:b.Len()/2], b.Bytes()[:b.Len()-5],
		withBitFlipped(b.Bytes(), b.Len()/2),
		withBitFlipped(b.Bytes(), 8)} {
		if err := other.Restore(bytes.NewReader(bad)); err == nil || digestRows(other) != old {
			t.Fatalf("a damaged snapshot of %d bytes changed the state: %v", len(bad), err)
		}
	}
	if err := other.Restore(bytes.NewReader(b.Bytes())); err != nil {
		t.Fatal(err)
	}
	if other.AppliedIndex() != applied || digestRows(other) != want {
		t.Fatal("the restored state differs")
	}
	checkNames(t, other, content)
	other.Apply(w.log) // from there on
	if digestRows(other) != digestRows(w.m) {
		t.Fatal("the restored state goes on otherwise")
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if other = openTest(t, other.cfg.Dir); digestRows(other) != digestRows(w.m) {
		t.Fatal("the restored state is not what is on disk")
	}
}

func withBitFlipped(b []byte, at int) []byte {
	b = bytes.Clone(b)
	b[at] ^= 1
	return b
}

// TestConcurrentReaders has views and snapshots beside commands: each sees a whole number of them.
func TestConcurrentReaders(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	entries := createEntries(t, index, 1500, 10)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for {
				m.View(func(v *View) {
					names, last := v.List(lcfs.RootIno, nil, MaxList)
					root, _ := v.Inode(lcfs.RootIno)
					if want := int(root.V-1) * 10; len(names) != want || last != nil {
						t.Errorf("%d names after %d commits", len(names), root.V-1)
					}
				})
				select {
				case <-done:
					return
				default:
				}
			}
		})
	}
	readers.Go(func() {
		for range 5 {
			if err := m.flush(); err != nil {
				t.Error(err)
			}
			digestRows(m)
		}
	})
	for len(entries) > 0 {
		n := min(50, len(entries))
		for _, r := range m.Apply(entries[:n]) {
			if err := r.(*Result).Err(); err != nil {
				t.Fatal(err)
			}
		}
		entries = entries[n:]
	}
	close(done)
	readers.Wait()
	checkState(t, m)
}

// busyStore has something happen while it is written.
type busyStore struct {
	store
	meanwhile func()
}

func (s *busyStore) Write(f func(b boltstore.Batch) error) error {
	s.meanwhile()
	return s.store.Write(f)
}

func (m *Machine) setStore(s store) {
	m.writing.Lock()
	defer m.writing.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.store = s
}

// TestFlushMeanwhile keeps what comes while the overlay is being written, also if a
// snapshot has frozen it by then.
func TestFlushMeanwhile(t *testing.T) {
	w := newWorkload(t, 5)
	defer w.m.Close()
	for range 100 {
		w.step()
	}
	real := w.m.store
	w.m.setStore(&busyStore{real, func() {
		for range 2 {
			for range 30 {
				w.step()
			}
			digestRows(w.m)
		}
	}})
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	w.m.setStore(real)
	checkState(t, w.m)
	checkNames(t, w.m, w.content())
}

// TestFullDisk goes on when there is room again, and loses nothing. However long that takes,
// commands are applied: some may make room.
func TestFullDisk(t *testing.T) {
	w := newWorkload(t, 6)
	defer w.m.Close()
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	tries := make(chan struct{}, 10)
	real := w.m.store
	w.m.setStore(fullStore{real, tries})
	for range 100 {
		w.step()
	}
	<-tries // by the machine's own goroutine: it did not stop the process
	for !w.m.IsFull() {
		time.Sleep(time.Millisecond)
	}
	w.m.View(func(v *View) {
		if v.r.m.totals.Transitions == 0 && v.NeedsSweep() {
			t.Error("indexes are made, for which there is no room")
		}
	})
	for range 10 {
		w.step()
		if err := w.m.flush(); !boltstore.IsFull(err) {
			t.Fatal(err)
		}
	}
	w.m.mu.Lock()
	if n := len(w.m.gens); n > 2 {
		t.Errorf("each read searches %d generations", n)
	}
	w.m.gens[0].since = w.m.gens[0].since.Add(-time.Hour)
	w.m.mu.Unlock()
	w.step()
	w.m.setStore(real)
	want := digestRows(w.m)
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}
	m := openTest(t, copyState(t, w.m))
	defer m.Close()
	if digestRows(m) != want {
		t.Error("the file has another state")
	}
}

type fullStore struct {
	store
	tries chan struct{}
}

func (s fullStore) Write(func(b boltstore.Batch) error) error {
	select {
	case s.tries <- struct{}{}:
	default:
	}
	return &fs.PathError{Op: "write", Path: "state.db", Err: syscall.ENOSPC}
}

// TestUnknownCommand stops the process, with the entry's index in the message.
func TestUnknownCommand(t *testing.T) {
	good, err := Encode(1, &EndSession{})
	if err != nil {
		t.Fatal(err)
	}
	newer, unknown := bytes.Clone(good), bytes.Clone(good)
	newer[0], unknown[9] = version+1, 200
	for _, data := range [][]byte{newer, unknown, good[:12], nil} {
		m := openTest(t, t.TempDir())
		var said error
		m.cfg.Fatal = func(err error) { said = err }
		func() {
			defer func() { recover() }()
			m.Apply([]consensus.Entry{{Index: 4711, Data: data}})
			t.Errorf("%x was applied", data)
		}()
		if said == nil || !strings.Contains(said.Error(), "4711") {
			t.Errorf("the reason is %v", said)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestOlderMaster: once all masters know newer commands, one that does not must not take the
// state: it would leave notes of silent sessions in it that do not hold any more, and later
// masters would believe them.
func TestOlderMaster(t *testing.T) {
	m, index := newFormattedMachine(t)
	older := func() error { // how the first version reads the row
		var row []byte
		allRows(m, func(key, val []byte) {
			if key[0] == byte(tTotals) {
				row = bytes.Clone(val)
			}
		})
		return decodeRecord(row, &totals{})
	}
	if err := older(); err != nil {
		t.Errorf("before that it can: %v", err)
	}
	applyTo(t, m, index+1, 1, &RaiseClusterVersion{To: NewestVersion})
	for range 2 {
		if err := older(); !errors.Is(err, lcfs.VersionMismatch) {
			t.Errorf("an older master takes the state: %v", err)
		}
		before := digestRows(m)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if m = openTest(t, m.cfg.Dir); digestRows(m) != before {
			t.Error("the state is another one after a restart")
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestSums compares masters as of entries that both have. The sum of an older leader stops
// none.
func TestSums(t *testing.T) {
	m, index := newFormattedMachine(t)
	defer m.Close()
	same, _ := newFormattedMachine(t)
	defer same.Close()
	entries := createEntries(t, index, 100, 1)
	last := entries[len(entries)-1].Index
	m.Apply(entries)
	same.Apply(entries[:50])
	at, sum := same.Sum(last)
	if at != entries[49].Index || sum == 0 {
		t.Fatalf("the sum %d is of entry %d", sum, at)
	}
	if _, had := m.Sum(at); had != sum {
		t.Errorf("the sum of the same state is %d, then %d", sum, had)
	}
	applyTo(t, same, at+1, 1, &CompareChecksum{StateChecksum{0, 1}})
	if _, differs := same.Sum(at + 1); differs != sum {
		t.Error("comparing has changed the state")
	}
	applyTo(t, same, at+2, 1, &EndSession{sidOf("A")})
	_, a := m.Sum(at + 2)
	if _, b := same.Sum(at + 2); a == b {
		t.Error("another state has the same sum")
	}
	for i := last; i < last+keptSums; i++ {
		m.checksums.add(StateChecksum{i, i})
	}
	if at, sum := m.Sum(last - 1); at != 0 || sum != 0 {
		t.Errorf("an old sum is still %d, of entry %d", sum, at)
	}
	if _, sum := m.Sum(last); sum != last {
		t.Errorf("the oldest sum is %d", sum)
	}
}

// TestMoveMany moves directories to a deep place in one command, which looks only once at those
// above it.
func TestMoveMany(t *testing.T) {
	const deep, moved = 300, 50
	w := newWorkload(t, 1)
	defer w.m.Close()
	dirs, created := []lcfs.Ino{lcfs.RootIno}, &meta.Commit{}
	for i := range deep + moved {
		parent, ino := lcfs.RootIno, w.next+lcfs.Ino(i)
		if i < deep { // each in the one before
			parent = dirs[i]
		}
		dirs, w.nodes[ino] = append(dirs, ino), &modelNode{dir: true, parent: parent}
		created.Dentries = append(created.Dentries, w.dentry(fmt.Sprintf("%d/n%d", parent, i), ino))
	}
	w.commit(0, created, dirs...)
	if err := w.m.flush(); err != nil {
		t.Fatal(err)
	}

	real, reads := w.m.store, 0
	w.m.setStore(countingStore{real, &reads})
	names, c := created.Dentries[deep:], &meta.Commit{Removed: created.Dentries[deep:]}
	for i, d := range names {
		w.nodes[d.Ino].parent = dirs[deep]
		c.Dentries = append(c.Dentries, w.dentry(fmt.Sprintf("%d/n%d", dirs[deep], i), d.Ino))
	}
	w.commit(0, c, append([]lcfs.Ino{lcfs.RootIno}, dirs[deep:]...)...)
	w.m.setStore(real)
	if checkState(t, w.m); reads < deep || reads > 2*deep {
		t.Errorf("%d inodes read", reads)
	}

	a, b := names[0].Ino, names[1].Ino // each into the other
	w.nodes[a].parent, w.nodes[b].parent = b, a
	w.commit(lcfs.Invalid, &meta.Commit{Removed: c.Dentries[:2],
		Dentries: []meta.Dentry{w.dentry(fmt.Sprintf("%d/a", b), a), w.dentry(fmt.Sprintf("%d/b", a), b)}}, dirs[deep],
		a, b)
}

// countingStore counts the inodes that are read.
type countingStore struct {
	store
	reads *int
}

type countingView struct {
	boltstore.View
	reads *int
}

func (s countingStore) Read() (boltstore.View, error) {
	v, err := s.store.Read()
	return countingView{v, s.reads}, err
}

func (v countingView) Get(key []byte) []byte {
	if table(key[0]) == meta.Inodes {
		*v.reads++
	}
	return v.View.Get(key)
}

// TestRedoLimits fills a chunk's redo, and then the cluster's.
func TestRedoLimits(t *testing.T) {
	w := newWorkload(t, 1)
	defer w.m.Close()
	grow := func(c *Chunk, by uint32) *Result {
		from := max(c.Length, lcfs.ChunkHeaderSize)
		k := meta.ChunkCommit{Chunk: c.ID, Old: c.Length, Length: from + by, Root: rootOf(1), RedoOff: from,
			Redo: bytes.Repeat([]byte{byte(from)}, int(by))}
		r := w.apply(w.sessionCommand(&Commit{Rows: (&meta.Commit{Chunks: []meta.ChunkCommit{k}}).Append(nil)}))
		if r.Kind == 0 {
			c.Length = k.Length
		}
		return r
	}
	full := 0
	for ; full < lcfs.MaxRedoCluster/lcfs.MaxRedoChunk; full++ {
		c := &Chunk{ID: w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:1]})).Chunk}
		for range lcfs.MaxRedoChunk / lcfs.MaxRedoCommand {
			if r := grow(c, lcfs.MaxRedoCommand); r.Kind != 0 {
				t.Fatal(r.Err())
			}
		}
		if r := grow(c, 1); r.Kind != lcfs.Limit {
			t.Fatalf("more than a chunk may have: %v", r.Err())
		}
		w.m.View(func(v *View) {
			off, data := v.Redo(c.ID, 100, 2*lcfs.MaxRedoCommand)
			if off != 100 || len(data) != 2*lcfs.MaxRedoCommand || data[0] != lcfs.ChunkHeaderSize {
				t.Fatalf("%d bytes of redo at %d", len(data), off)
			}
		})
	}
	c := &Chunk{ID: w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:1]})).Chunk}
	if r := grow(c, 1); r.Kind != lcfs.Limit {
		t.Fatalf("more than a cluster may have: %v", r.Err())
	}
	w.mustApply(w.sessionCommand(&CloseChunk{c.ID - 1}))
	if r := grow(c, 1); r.Kind != 0 {
		t.Fatalf("after redo was dropped: %v", r.Err())
	}
}

// TestFreeInSteps frees a file with more rows than one command may touch, by itself and with
// others.
func TestFreeInSteps(t *testing.T) {
	testFreeInSteps(t, func(ino lcfs.Ino) Command { return &FreeOrphan{ino} })
	testFreeInSteps(t, func(ino lcfs.Ino) Command { return &FreeOrphans{[]lcfs.Ino{1 << 40, ino, 1 << 41}} })
}

func testFreeInSteps(t *testing.T, free func(lcfs.Ino) Command) {
	t.Helper()
	w := newWorkload(t, 1)
	defer w.m.Close()
	ino := w.next
	n := inodeOf(ino, meta.TypeFile)
	chunk := w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:1]})).Chunk
	grow := meta.ChunkCommit{Chunk: chunk, Length: 1000, RedoOff: 64, Redo: make([]byte, 936)}
	const rows = 2000
	for i := range 5 {
		n.V++
		c := &meta.Commit{Inodes: []meta.Inode{n}, Chunks: []meta.ChunkCommit{grow}}
		for j := range rows {
			c.Extents = append(c.Extents, meta.FileExtent{Ino: ino, Extent: meta.Extent{Off: int64(i*rows+j) * 100,
				Len: 50, Chunk: chunk, Block: 64, Sealed: 50}})
		}
		w.mustApply(w.sessionCommand(&Commit{Rows: c.Append(nil)}))
	}
	steps := 1
	for ; w.mustApply(free(ino)).More; steps++ {
		checkState(t, w.m)
	}
	if checkState(t, w.m); steps != 3 {
		t.Errorf("%d steps for %d rows", steps, 5*rows)
	}
}

func FuzzEntry(f *testing.F) {
	for _, k := range []Command{&Init{}, &CreateToken{}, &Enrol{}, &EraseReplica{Proven: fourServers},
		&SessionCommand{Held: []lcfs.Ino{1}, Body: &OpenChunk{Servers: fourServers}},
		&SessionCommand{Body: &Commit{Rows: (&meta.Commit{}).Append(nil)}}} {
		b, err := Encode(1, k)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	for _, r := range projectRecords() {
		f.Add(encodeRecord(nil, r))
	}
	tooLong := be.AppendUint16([]byte{version, 9: byte(kindTakeSnapshot)}, maxText+1)
	f.Add(append(tooLong, make([]byte, maxText+2)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := parseEntry(b)
		if err != nil {
			if k := lcfs.KindOf(err); k != lcfs.Corrupt && k != lcfs.VersionMismatch {
				t.Fatal(err)
			}
			return
		}
		if again := encodeRecord(nil, &e); !bytes.Equal(again, b) {
			t.Fatalf("two encodings: %x and %x", b, again)
		}
	})
}

func FuzzSnapshot(f *testing.F) {
	m, _ := newFormattedMachine(f)
	defer m.Close()
	s, err := m.Snapshot()
	if err != nil {
		f.Fatal(err)
	}
	defer s.Release()
	var b bytes.Buffer
	if err := s.Stream(&b); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := openSnapshot(bytes.NewReader(b))
		for key := []byte{0}; err == nil && key != nil; {
			key, _, err = r.nextRow()
		}
		var known *lcfs.Error
		if err != nil && !errors.As(err, &known) {
			t.Fatal(fmt.Errorf("not an error of ours: %w", err))
		}
	})
}

// countedStore notes how many rows a transaction had at most.
type countedStore struct {
	store
	hold chan struct{} // the first waits for it
	most int
}

type countedBatch struct {
	boltstore.Batch
	rows int
}

func (b *countedBatch) Put(key, val []byte) error {
	b.rows++
	return b.Batch.Put(key, val)
}

func (s *countedStore) Write(f func(b boltstore.Batch) error) error {
	<-s.hold
	return s.store.Write(func(b boltstore.Batch) error {
		counted := &countedBatch{Batch: b}
		err := f(counted)
		s.most = max(s.most, counted.rows)
		return err
	})
}

// TestTransactionRows lets many rows gather while the store is busy. They do not end up in one
// transaction, which would need memory for all the pages that it changes.
func TestTransactionRows(t *testing.T) {
	m := openTest(t, t.TempDir())
	defer m.Close()
	s := &countedStore{store: m.store, hold: make(chan struct{})}
	m.setStore(s)
	const atOnce = 1000
	for i := range 5 * flushRows / atOnce {
		m.Load(1, func(l *Loader) {
			for j := range atOnce {
				l.t.put(meta.Inodes.Key(lcfs.Ino(i*atOnce+j)), present)
			}
		})
	}
	close(s.hold)
	if err := m.flush(); err != nil {
		t.Fatal(err)
	}
	m.setStore(s.store)
	if s.most > flushRows+atOnce {
		t.Errorf("a transaction of %d rows", s.most)
	}
}
