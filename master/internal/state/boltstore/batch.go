package boltstore

import (
	"bytes"

	"go.etcd.io/bbolt"
)

// Batch collects the changes of one transaction. It is fastest with keys in ascending order.
type Batch interface {
	Put(key, val []byte) error // val may be empty, but not nil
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
	leaves   changedLeaves
}

func (b *boltBatch) Put(key, val []byte) error {
	b.added += rowSize(key, val)
	b.subtractOldRow(key)
	b.sum += RowSum(key, val)
	b.leaves.resize(b.path, 1, rowSize(key, val))
	return b.rows.Put(key, val)
}

func (b *boltBatch) Delete(key []byte) error {
	if !b.subtractOldRow(key) { // many rows come and go between two transactions
		return nil
	}
	b.leaves.noteDeletion(b.path)
	return b.rows.Delete(key)
}

// subtractOldRow subtracts a key's current row from the sum and from its leaf. It reports whether
// the key has a row.
func (b *boltBatch) subtractOldRow(key []byte) bool {
	var val []byte
	b.path = b.old.appendPath(b.path[:0], key)
	if bytes.Compare(key, b.greatest) > 0 {
		b.greatest = append(b.greatest[:0], key...)
		val = b.path[len(b.path)-1].valueOf(key)
	} else { // the batch may have changed the row
		val = b.rows.Get(key)
	}
	if val == nil {
		return false
	}
	b.sum -= RowSum(key, val)
	b.leaves.resize(b.path, -1, -rowSize(key, val))
	return true
}

// rowSize returns the bytes that a row takes in a leaf.
func rowSize(key, val []byte) int { return pageElement + len(key) + len(val) }
