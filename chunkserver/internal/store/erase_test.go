package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

// TestRemoveUnopened deletes what cannot be opened: space that is scarce must not depend on that.
func TestRemoveUnopened(t *testing.T) {
	path := filepath.Join(t.TempDir(), "loop")
	check(t, os.Symlink(path, path))
	check(t, deleteAndTruncate(path))
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is still there: %v", err)
	}
}

func TestDiscardEarlier(t *testing.T) {
	const length, restored = lcfs.ChunkHeaderSize + 1000, 2<<48 | 1
	for _, test := range []struct {
		name   string
		epoch  lcfs.Epoch // the old replica has 5
		length uint32
		place  string // of the old replica afterwards
	}{
		{"a late request", 4, length, "chunks/*"},
		{"a repeated request", 5, length, "chunks/*"},
		{"a later epoch", 6, length, "trash"},
		{"uncommitted bytes", 6, length - 1, "trash"},
		{"restored masters", restored, length, "trash"},
		{"bytes that restored masters do not know", restored, length - 1, "quarantine"},
	} {
		h := newStore(t)
		c, r := h.createReplica(1)
		check(t, c.append(r, 1000))
		check(t, h.DiscardEarlier(r.ID, r.Header, test.epoch, test.length))
		found, err := filepath.Glob(filepath.Join(h.cfg.Disks[0], test.place, "*"+chunkExt))
		check(t, err)
		if _, err = h.Create(r.Header, test.epoch, merkle.BLAKE3); len(found) != 1 || (err == nil) != (test.epoch > 5) {
			t.Errorf("%s: %s has %v, and Create returns %v", test.name, test.place, found, err)
		}
	}
}

// TestTrashCountsAsFree erases an open replica, which has reserved more space than it has bytes.
func TestTrashCountsAsFree(t *testing.T) {
	t.Parallel()
	h := newStore(t, smallDisk(t))
	before := h.Usage().Used
	w, r := h.createReplica(1)
	check(t, w.append(r, 1000))
	check(t, h.Erase(1, w.Salt, 5))
	for _, when := range []string{"at once", "after a count of the trash"} {
		if more := h.Usage().Used - before; more > firstReserve/2 || h.disks[0].trash.Load() == 0 {
			t.Errorf("%s, the erased replica takes %d bytes", when, more)
		}
		h.emptyTrashOf(t.Context(), h.disks[0], time.Hour)
	}
}
