package merkle

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/transparency-dev/merkle/proof"
	"github.com/transparency-dev/merkle/rfc6962"

	"lcfs/pkg/lcfs"
)

func TestProof(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for _, a := range algos {
		for n := 1; n <= 17; n++ {
			leaves := make([]lcfs.Hash, n)
			for i := range leaves {
				copy(leaves[i][:], randomBytes(r, 32))
			}
			root := RootOf(a, leaves)
			for i := range leaves {
				checkProof(t, a, root, leaves, i)
			}
		}
	}
}

func checkProof(t *testing.T, a Algo, root lcfs.Hash, leaves []lcfs.Hash, i int) {
	t.Helper()
	n, p := len(leaves), Proof(a, leaves, i)
	if !VerifyProof(a, root, int64(n), int64(i), leaves[i], p) {
		t.Fatalf("%v: leaf %d of %d refused", a, i, n)
	}
	if a == SHA256 {
		var raw [][]byte
		for _, h := range p {
			raw = append(raw, bytes.Clone(h[:]))
		}
		err := proof.VerifyInclusion(rfc6962.DefaultHasher, uint64(i), uint64(n), leaves[i][:], raw, root[:])
		if err != nil {
			t.Fatalf("the oracle refuses leaf %d of %d: %v", i, n, err)
		}
	}
	bad := leaves[i]
	bad[3] ^= 1
	if VerifyProof(a, root, int64(n), int64(i), bad, p) ||
		VerifyProof(a, root, int64(n), int64(i), leaves[i], append(p, root)) ||
		VerifyProof(a, root, int64(n), int64(n), leaves[i], p) || VerifyProof(a, root, int64(n), -1, leaves[i], p) {
		t.Fatalf("%v: a wrong proof of leaf %d of %d is accepted", a, i, n)
	}
	if n > 1 && VerifyProof(a, root, int64(n), int64(i+1)%int64(n), leaves[i], p) {
		t.Fatalf("%v: leaf %d of %d is accepted in another place", a, i, n)
	}
}
