package merkle

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"github.com/transparency-dev/merkle/compact"
	"github.com/transparency-dev/merkle/rfc6962"

	"lcfs/pkg/lcfs"
)

var algos = []Algo{BLAKE3, SHA256}

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// referenceRoot returns the root that transparency-dev/merkle computes.
func referenceRoot(t *testing.T, data []byte) (root lcfs.Hash) {
	t.Helper()
	f := compact.RangeFactory{Hash: rfc6962.DefaultHasher.HashChildren}
	r := f.NewEmptyRange(0)
	for len(data) > 0 {
		k := min(len(data), lcfs.LeafSize)
		if err := r.Append(rfc6962.DefaultHasher.HashLeaf(data[:k]), nil); err != nil {
			t.Fatal(err)
		}
		data = data[k:]
	}
	h, err := r.GetRootHash(nil)
	if err != nil {
		t.Fatal(err)
	}
	if h == nil {
		h = rfc6962.DefaultHasher.EmptyRoot()
	}
	return lcfs.Hash(h)
}

func TestOracle(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	data := randomBytes(r, 9*lcfs.LeafSize+3)
	for _, n := range []int{0, 1, 64, lcfs.LeafSize - 1, lcfs.LeafSize, lcfs.LeafSize + 1, 2 * lcfs.LeafSize,
		3*lcfs.LeafSize + 9, 7 * lcfs.LeafSize, 8 * lcfs.LeafSize, len(data)} {
		tree := NewTree(SHA256)
		tree.Write(data[:n])
		if got, want := tree.Root(), referenceRoot(t, data[:n]); got != want {
			t.Errorf("%d bytes: root %v, want %v", n, got, want)
		}
	}
}

// TestIncremental writes in pieces of any size and asks for roots and leaves in between:
// nothing may disturb the state.
func TestIncremental(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	data := randomBytes(r, 5*lcfs.LeafSize)
	for _, a := range algos {
		for range 20 {
			tree := NewTree(a)
			for n := 0; n < len(data); {
				k := min(len(data)-n, 1+r.IntN([]int{10, 1100, 9000, 80000}[r.IntN(4)]))
				if r.IntN(2) == 0 {
					tree.Write(data[n : n+k])
				} else {
					tree.WriteSmall(data[n : n+k])
				}
				n += k
				if r.IntN(4) > 0 {
					continue
				}
				checkTree(t, a, tree, data[:n])
				if r.IntN(4) == 0 {
					tree = tree.Clone()
				}
			}
			checkTree(t, a, tree, data)
		}
	}
}

// TestWriteSmall compares the roots at each border of BLAKE3's chunks, and beside it.
func TestWriteSmall(t *testing.T) {
	data, tree := randomBytes(rand.New(rand.NewPCG(5, 6)), lcfs.LeafSize+2048), NewTree(BLAKE3)
	for n := range len(data) {
		tree.WriteSmall(data[n : n+1])
		if (n+3)%1024 < 4 {
			checkTree(t, BLAKE3, tree, data[:n+1])
		}
	}
}

func checkTree(t *testing.T, a Algo, tree *Tree, data []byte) {
	t.Helper()
	var want []lcfs.Hash
	for rest := data; len(rest) > 0; {
		k := min(len(rest), lcfs.LeafSize)
		want = append(want, LeafHash(a, rest[:k]))
		rest = rest[k:]
	}
	root := RootOf(a, want)
	if tree.Len() != int64(len(data)) || tree.Root() != root {
		t.Fatalf("%v, %d bytes: length %d, root differs: %v", a, len(data), tree.Len(), tree.Root() != root)
	}
	leaves := tree.Leaves()
	if RootOf(a, leaves) != root || int64(len(leaves)) != LeafCount(int64(len(data))) {
		t.Fatalf("%v, %d bytes: %d leaves make another root", a, len(data), len(leaves))
	}
	full := len(data) / lcfs.LeafSize
	if Resume(a, leaves[:full], data[full*lcfs.LeafSize:]).Root() != root {
		t.Fatalf("%v, %d bytes: the resumed tree has another root", a, len(data))
	}
}

func TestClone(t *testing.T) {
	for _, a := range algos {
		one := NewTree(a)
		one.Write(make([]byte, 3*lcfs.LeafSize+7))
		root := one.Root()
		two := one.Clone()
		two.Write(make([]byte, 2*lcfs.LeafSize))
		if one.Root() != root {
			t.Errorf("%v: writing to the clone changed the original", a)
		}
		one.Write(make([]byte, 2*lcfs.LeafSize))
		if one.Root() != two.Root() {
			t.Errorf("%v: the same bytes give two roots", a)
		}
	}
}

// TestGolden pins the roots of 200,000 bytes i*i>>8: they are on disk. testdata/roots.py
// computes them a second way.
func TestGolden(t *testing.T) {
	data := make([]byte, 200_000)
	for i := range data {
		data[i] = byte(i * i >> 8)
	}
	for a, want := range map[Algo]string{
		BLAKE3: "9d962de6217ed70e1e32ec922a3de594d94e5dc57087cca1d57a886a778b7371",
		SHA256: "7499c7477212ff25ab3c7f32c7daa1c216f58c8824ea954d6191b06c27335b72",
	} {
		tree := NewTree(a)
		tree.Write(data)
		if got := tree.Root(); hex.EncodeToString(got[:]) != want {
			t.Errorf("%v: root %v, want %s", a, got, want)
		}
	}
}

func TestWriteAllocates(t *testing.T) {
	for _, a := range algos {
		tree := NewTree(a)
		p := make([]byte, 100)
		if n := testing.AllocsPerRun(200, func() { tree.Write(p) }); n != 0 {
			t.Errorf("%v: %v allocations for each Write", a, n)
		}
	}
}

func BenchmarkWrite(b *testing.B) {
	for _, a := range algos {
		b.Run(a.String(), func(b *testing.B) {
			p := make([]byte, 1<<20)
			tree := NewTree(a)
			b.SetBytes(int64(len(p)))
			b.ReportAllocs()
			for b.Loop() {
				tree.Write(p)
				tree.Root()
			}
		})
	}
}

// TestWriteHashed has one tree follow another, with and without its hashes.
func TestWriteHashed(t *testing.T) {
	const leaf = lcfs.LeafSize
	for _, algo := range []Algo{BLAKE3, SHA256} {
		first, second := NewTree(algo), NewTree(algo)
		for i, n := range []int{64, leaf - 64, 0, 3*leaf + 1, 5, 2 * leaf, leaf - 6, leaf, 7 * leaf / 2} {
			p, off := bytes.Repeat([]byte{byte(i)}, n), first.Len()
			first.Write(p)
			leaves := append(first.LeavesBehind(off), lcfs.Hash{}) // one too many
			if i == 5 {
				leaves = leaves[:1]
			}
			if second.WriteHashed(p, leaves); second.Root() != first.Root() || second.Len() != first.Len() {
				t.Fatalf("%v: the trees differ after write %d", algo, i)
			}
		}
	}
}
