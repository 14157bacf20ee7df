package store

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRecent writes far more than may stay in the page cache, and asks the kernel what did.
// A kernel that is short of memory evicts more than the store, so the recent bytes have five tries.
func TestRecent(t *testing.T) {
	for range 5 {
		if keepsRecentBytes(t) {
			return
		}
	}
	t.Error("the recent bytes leave the page cache")
}

func keepsRecentBytes(t *testing.T) bool {
	h := newStore(t)
	var fs unix.Statfs_t
	check(t, unix.Statfs(h.disks[0].dir, &fs))
	if fs.Type == unix.TMPFS_MAGIC {
		t.Skip("a tmpfs keeps everything in memory")
	}
	h.recent.limit = 4 << 20
	cached := func(r *Replica) int {
		var st unix.Cachestat_t
		err := unix.Cachestat(uint(r.writer.Fd()), &unix.CachestatRange{}, &st, 0)
		if errors.Is(err, unix.ENOSYS) {
			t.Skip("the kernel does not tell what it has cached")
		}
		check(t, err)
		return int(st.Cache) * pageSize
	}
	c, r := h.createReplica(1)
	small, r2 := h.createReplica(2)
	check(t, small.append(r2, 100_000)) // too little to be looked at
	check(t, r2.Flush())
	for range 8 {
		check(t, c.append(r, 2_000_000))
		check(t, r.Flush())
	}
	ofLarge, ofSmall := cached(r), cached(r2)
	t.Logf("%d of %d bytes are still cached, and %d of the small chunk", ofLarge, len(c.bytes), ofSmall)
	if ofLarge > 5<<20 {
		t.Error("old bytes stay in the page cache")
	}
	c.checkStored(t, h.Store, len(c.bytes))
	return ofLarge >= 2_000_000 && ofSmall >= 100_000
}
