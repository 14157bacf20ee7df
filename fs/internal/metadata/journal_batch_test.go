package metadata

import (
	"math/rand/v2"
	"strings"
	"testing"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// TestBatchBounds compares the bounds of random batches with their commands.
func TestBatchBounds(t *testing.T) {
	v := New(Config{Ring: newRing(t), Root: lcfs.NewFID()}, noMaster{})
	for seed := range uint64(300) {
		r, tx := rand.New(rand.NewPCG(seed, 0)), &Tx{v: v, writes: true, b: newBatch()}
		v.inos.next, v.inos.end = 2, 100
		tx.NewRoot(meta.Inode{Mode: meta.TypeDir})
		dir := v.nodes[lcfs.RootIno]
		var files []*Node
		for range 3 {
			files = append(files, tx.New(dir, meta.Inode{Mode: meta.TypeFile}))
			tx.Hold(files[len(files)-1])
		}
		for range 5 { // later batches replace and remove the rows of earlier ones
			for kind, left := r.IntN(3), r.IntN(40); left > 0; left-- {
				if err := changeRandomly(tx, r, kind, dir, files[r.IntN(len(files))]); err != nil {
					t.Fatal(err)
				}
			}
			rows, bytes := tx.b.maxRowCount(), tx.b.maxCommandBytes()
			cmd := tx.b.buildCommit(v.cache, lcfs.SessionID{}, 1)
			c, err := meta.ParseCommit(cmd.GetCommit())
			if err != nil {
				t.Fatal(err)
			}
			if length := len(cmd.GetCommit()) + 8*len(cmd.Held); c.Rows() > rows || length > bytes {
				t.Fatalf("seed %d: %d rows and %d bytes, but the bounds are %d and %d", seed, c.Rows(), length, rows, bytes)
			}
			tx.b = newBatch()
		}
	}
}

// changeRandomly changes a name, an extended attribute or the extents of a file.
func changeRandomly(tx *Tx, r *rand.Rand, kind int, dir, file *Node) error {
	name := strings.Repeat("n", 1+r.IntN(6)*50)
	switch remove := r.IntN(3) == 0; kind {
	case 0:
		if old := dir.names[name]; old.Ino != 0 {
			if err := tx.Unlink(dir, name, tx.v.nodes[old.Ino]); err != nil || remove {
				return err
			}
		}
		return tx.Link(dir, name, file)
	case 1:
		if remove {
			return tx.SetXattr(file, name, seal.ValueXattr, nil)
		}
		return tx.SetXattr(file, name, seal.ValueXattr, make([]byte, r.IntN(300)))
	default:
		e := meta.Extent{Off: r.Int64N(8)*lcfs.WindowSize + r.Int64N(8), Len: 1 + r.Uint32N(8), Sealed: 8,
			Block: lcfs.ChunkHeaderSize}
		if remove {
			return tx.CutExtents(file, e.Range())
		}
		return tx.PutExtents(file, []meta.Extent{e})
	}
}

type noMaster struct{ Master }

func newRing(t *testing.T) *keys.Ring {
	id, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	k, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}
