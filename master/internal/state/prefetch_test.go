package state

import (
	"math"
	"sync"
	"testing"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
)

// coldStore notes which keys are asked for first while the state is locked.
type coldStore struct {
	store
	mu      sync.Mutex
	fetched int             // guarded by mu
	locked  map[string]bool // guarded by mu: keys that were not fetched
}

func (s *coldStore) Size() int64 { return math.MaxInt64 }

func (s *coldStore) Read() (boltstore.View, error) {
	v, err := s.store.Read()
	return &coldView{v, s}, err
}

type coldView struct {
	boltstore.View
	s *coldStore
}

func (s *coldStore) PrefetchPages(keys [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		s.fetched++
		s.locked[string(key)] = false
	}
	s.store.PrefetchPages(keys)
}

func (v *coldView) Get(key []byte) []byte {
	v.s.mu.Lock()
	defer v.s.mu.Unlock()
	if _, fetched := v.s.locked[string(key)]; !fetched {
		v.s.locked[string(key)] = true
	}
	return v.View.Get(key)
}

// TestFetch counts the rows that commands have to wait for while all others wait for them: few,
// however many they read, and whether there is a snapshot or not.
func TestFetch(t *testing.T) {
	for i, files := range []int{100, 1000, 1000} {
		m, index := newFormattedMachine(t)
		if i == 2 {
			applyNext(t, m, &TakeSnapshot{Name: "s"})
			index++
		}
		entries := createEntries(t, index, files, 50)
		m.Apply(entries[:2]) // gives inode numbers
		if err := m.flush(); err != nil {
			t.Fatal(err)
		}
		real := m.store
		s := &coldStore{store: real, locked: map[string]bool{}}
		m.setStore(s)
		for _, r := range m.Apply(entries[2:]) {
			if err := r.(*Result).Err(); err != nil {
				t.Fatal(err)
			}
		}
		m.setStore(real)
		waited := 0
		for _, late := range s.locked {
			if late {
				waited++
			}
		}
		if s.fetched < 2*(files-50) || waited > 10+files/20 {
			t.Errorf("%d files: %d rows were fetched, %d others were needed", files, s.fetched, waited)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFetchListed does the same for inodes that come with a listing.
func TestFetchListed(t *testing.T) {
	m, _ := newFormattedMachine(t)
	defer m.Close()
	real := m.store
	s := &coldStore{store: real, locked: map[string]bool{}}
	m.setStore(s)
	defer m.setStore(real)
	inos := make([]lcfs.Ino, 100)
	m.PrefetchInodes(inos)
	if s.fetched != len(inos) {
		t.Errorf("%d of %d inodes were fetched", s.fetched, len(inos))
	}
}

// TestFetchReplaced reads ahead while a snapshot from another master takes the store's place.
func TestFetchReplaced(t *testing.T) {
	m, _ := newFormattedMachine(t)
	s := &coldStore{store: m.store, locked: map[string]bool{}}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m.setStore(s)
	m.PrefetchInodes(make([]lcfs.Ino, 10))
}

// TestFetchWritten changes rows that are on the disk alone: what a transaction reads is fetched
// before it begins.
func TestFetchWritten(t *testing.T) {
	m, index := newFormattedMachine(t)
	entries := createEntries(t, index, 100, 50)
	m.Apply(entries)
	real := m.store
	s := &coldStore{store: real, locked: map[string]bool{}}
	m.setStore(s)
	if err := m.flush(); err != nil {
		t.Fatal(err)
	}
	m.setStore(real)
	if s.fetched < 200 {
		t.Errorf("%d rows were fetched for 100 files and their names", s.fetched)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}
