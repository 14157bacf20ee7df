package boltstore

import (
	"bytes"
	"math"

	"go.etcd.io/bbolt"
)

// Batch collects the changes of one transaction. It is fastest with keys in ascending order.
type Batch interface {
	Put(key, val []byte) error
	Delete(key []byte) error
}

// boltBatch checks the pages of each key before bbolt reads them. Until the commit, bbolt splits
// and merges no page, and so takes the same path to a key as a view of the old rows.
type boltBatch struct {
	rows     *bbolt.Bucket
	old      *boltView // of the rows before the transaction
	path     []place   // to the last key, in old
	greatest []byte    // of the keys so far
	sum      uint64    // see check.go
	added    int       // bytes of the rows that were put

	shrinking uint64 // the leaf of the last deletion
	bytesLeft int    // in that leaf
}

func (b *boltBatch) Put(key, val []byte) error {
	b.added += len(key) + len(val) + pageElement
	b.subtractOldRow(key)
	b.sum += RowSum(key, val)
	return b.rows.Put(key, val)
}

func (b *boltBatch) Delete(key []byte) error {
	val := b.subtractOldRow(key)
	if val == nil { // many rows come and go between two transactions
		return nil
	}
	b.checkNeighbors(len(key) + len(val) + pageElement)
	return b.rows.Delete(key)
}

// subtractOldRow subtracts a key's current row from the sum, and returns its value or nil.
func (b *boltBatch) subtractOldRow(key []byte) (val []byte) {
	b.path = b.old.appendPath(b.path[:0], key)
	if bytes.Compare(key, b.greatest) > 0 {
		b.greatest = append(b.greatest[:0], key...)
		val = b.path[len(b.path)-1].valueOf(key)
	} else { // the batch may have changed the row
		val = b.rows.Get(key)
	}
	if val != nil {
		b.sum -= RowSum(key, val)
	}
	return val
}

// checkNeighbors checks the pages beside the last key's path, once deletions leave its leaf half
// empty. bbolt merges such a leaf with a neighbor, and then perhaps the branches above. In rare
// cases it merges further pages; only publishCommit checks those.
func (b *boltBatch) checkNeighbors(deleted int) {
	branches, leaf := b.path[:len(b.path)-1], b.path[len(b.path)-1]
	if leaf.id() != b.shrinking {
		b.shrinking, b.bytesLeft = leaf.id(), leaf.usedBytes()
	}
	b.bytesLeft -= deleted
	if b.bytesLeft > b.old.file.store.page/2 {
		return
	}
	b.bytesLeft = math.MaxInt // once for each leaf
	for _, branch := range branches {
		for _, i := range [...]int{branch.at - 1, branch.at + 1} {
			if branch.hasElement(i) {
				b.old.loadPage(branch.child(i))
			}
		}
	}
}
