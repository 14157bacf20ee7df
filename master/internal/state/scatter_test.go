package state

import (
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/meta"
)

// largeDir is a state with a directory of about 4,000 leaves. It notes the leaves that each
// transaction rewrites.
type largeDir struct {
	store
	m      *Machine
	random *rand.Rand
	leaves []int
}

func runWithLargeDir(t *testing.T, f func(t *testing.T, d *largeDir)) {
	synctest.Test(t, func(t *testing.T) {
		const names = 16_000
		d := &largeDir{m: openTest(t, t.TempDir()), random: rand.New(rand.NewPCG(1, 2))}
		defer d.m.Close()
		err := d.m.LoadFiles(0, func(put func(key, val []byte) error) (err error) {
			for i := uint64(0); i < names && err == nil; i++ {
				err = put(meta.DentryKey(1, be.AppendUint64(nil, i*(1<<64/names))), make([]byte, 800))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if d.m.measureDisk(); d.m.mostStored < 2*scatteredRoom {
			t.Skip("the disk is nearly full")
		}
		d.store = d.m.store
		d.m.setStore(d)
		f(t, d)
	})
}

// keyNotes is a Batch that notes its keys.
type keyNotes struct {
	boltstore.Batch
	keys [][]byte
}

func (b *keyNotes) Put(key, val []byte) error {
	b.keys = append(b.keys, key)
	return b.Batch.Put(key, val)
}

func (d *largeDir) Write(f func(b boltstore.Batch) error) error {
	return d.store.Write(func(b boltstore.Batch) error {
		notes := &keyNotes{Batch: b}
		err := f(notes)
		d.leaves = append(d.leaves, len(d.FindLeaves(notes.keys)))
		return err
	})
}

// addNames adds thousands of names below a limit, and lets some time pass after each thousand.
func (d *largeDir) addNames(thousands int, below uint64, pause time.Duration) {
	for range thousands {
		d.m.Load(0, func(l *Loader) {
			for range 1000 {
				l.t.put(meta.DentryKey(1, be.AppendUint64(nil, d.random.Uint64N(below))), present)
			}
		})
		time.Sleep(pause)
		synctest.Wait()
	}
}

const anywhere = 1<<64 - 1

func TestScatteredRowsShareLeaves(t *testing.T) {
	for name, pause := range map[string]time.Duration{"at once": 0, "over seconds": flushEvery / 5} {
		t.Run(name, func(t *testing.T) {
			runWithLargeDir(t, func(t *testing.T, d *largeDir) {
				if d.addNames(30, anywhere, pause); len(d.leaves) > 0 {
					t.Fatalf("transactions have rewritten %v leaves for 30,000 rows", d.leaves)
				}
				if d.addNames(10, anywhere, 0); len(d.leaves) != 1 {
					t.Errorf("transactions have rewritten %v leaves for 40,000 rows", d.leaves)
				}
			})
		})
	}
}

func TestScatteredRowsHaveLimits(t *testing.T) {
	for name, add := range map[string]func(d *largeDir){
		"neighbours": func(d *largeDir) { d.addNames(2, anywhere/10, flushEvery/2) },
		"age": func(d *largeDir) {
			d.addNames(2, anywhere, 0)
			time.Sleep(scatteredAge + flushEvery)
		},
		"memory": func(d *largeDir) {
			d.m.Load(0, func(*Loader) { d.m.mostLeaves = 3000 })
			d.addNames(flushRows/1000, anywhere, 0)
		},
		"small disk": func(d *largeDir) {
			d.m.Load(0, func(*Loader) { d.m.mostStored = scatteredRoom })
			d.addNames(flushRows/1000, anywhere, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithLargeDir(t, func(t *testing.T, d *largeDir) {
				add(d)
				synctest.Wait()
				if _, unsaved := d.m.Size(); unsaved > 0 {
					t.Errorf("%d bytes are unsaved, after transactions of %v leaves", unsaved, d.leaves)
				}
			})
		})
	}
}

func TestLargeTransactionCollectsSooner(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	runWithLargeDir(t, func(t *testing.T, d *largeDir) {
		during := 0
		d.m.setStore(&busyStore{d, func() {
			during = debug.SetGCPercent(100)
			debug.SetGCPercent(during)
		}})
		d.m.Load(0, func(*Loader) { d.m.mostLeaves = 1000 })
		d.addNames(2, anywhere, flushEvery/2)
		if after := debug.SetGCPercent(100); during != largeGCPercent || after != 100 {
			t.Errorf("GOGC was %d in the transaction, and is %d after it", during, after)
		}
	})
}
