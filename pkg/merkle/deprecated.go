package merkle

import "lcfs/pkg/lcfs"

// Proof returns the audit path of leaf i (RFC 6962, section 2.1.1): the hashes that lead from the
// leaf to the root, the nearest first. It panics if there is no leaf i.
//
// Deprecated: lcfs sends all leaf hashes of a chunk instead; check them with RootOf.
func Proof(a Algo, leaves []lcfs.Hash, i int) []lcfs.Hash {
	if len(leaves) == 1 && i == 0 {
		return nil
	}
	k := 1 // the largest power of two below len(leaves)
	for 2*k < len(leaves) {
		k *= 2
	}
	if i < k {
		return append(Proof(a, leaves[:k], i), RootOf(a, leaves[k:]))
	}
	return append(Proof(a, leaves[k:], i-k), RootOf(a, leaves[:k]))
}

// VerifyProof reports whether leaf is the hash of leaf i in the tree of n leaves with that root
// (RFC 9162, section 2.1.3.2). All arguments may come from a peer.
//
// Deprecated: check all leaf hashes with RootOf.
func VerifyProof(a Algo, root lcfs.Hash, n, i int64, leaf lcfs.Hash, proof []lcfs.Hash) bool {
	if i < 0 || i >= n {
		return false
	}
	at, last := i, n-1
	for _, p := range proof {
		if last == 0 {
			return false
		}
		if at&1 == 1 || at == last {
			leaf = a.hashPair(&p, &leaf)
			for at&1 == 0 && at != 0 {
				at, last = at>>1, last>>1
			}
		} else {
			leaf = a.hashPair(&leaf, &p)
		}
		at, last = at>>1, last>>1
	}
	return last == 0 && leaf == root
}
