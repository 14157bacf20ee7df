package boltstore

import (
	"path/filepath"
	"runtime"
	"testing"

	"lcfs/pkg/disktest"
)

// TestRefusedWithoutReading writes to a store on a full disk. A refusal must cost no more than a
// write; bbolt alone would read all rows.
func TestRefusedWithoutReading(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, kind := range []string{"ext4", "btrfs"} {
		t.Run(kind, func(t *testing.T) {
			dir := disktest.Image(t, kind, 512<<20)
			path := filepath.Join(dir, "rows")
			b, err := NewBuilder(path)
			must(t, err)
			key := make([]byte, 8)
			for i := range uint64(1_000_000) {
				be.PutUint64(key, i)
				must(t, b.Put(key, key))
			}
			must(t, b.Finish())
			s, err := Open(path)
			must(t, err)
			next := uint64(1 << 40)
			put := func(rows int) (garbage uint64, err error) {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				err = s.Write(func(b Batch) error {
					for range rows {
						next++
						if err := b.Put(be.AppendUint64(nil, next), make([]byte, 3000)); err != nil {
							return err
						}
					}
					return nil
				})
				runtime.ReadMemStats(&after)
				return after.TotalAlloc - before.TotalAlloc, err
			}
			fine, err := put(1)
			must(t, err)
			free := disktest.Fill(t, dir)
			for _, rows := range []int{1000, 100, 10, 1} { // it has reserved some room
				for err = nil; err == nil; {
					_, err = put(rows)
				}
			}
			for range 3 {
				if garbage, err := put(1); !IsFull(err) || garbage > 2*fine {
					t.Errorf("refused with %v and %d KiB of garbage, with room it was %d KiB", err, garbage>>10, fine>>10)
				}
			}
			free()
			_, err = put(1)
			must(t, err)
			must(t, s.Close())
			s, err = Open(path)
			must(t, err)
			must(t, s.Close())
		})
	}
}
