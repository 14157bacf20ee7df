package store

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRecent writes far more than may stay in the page cache, and asks the kernel what did.
func TestRecent(t *testing.T) {
	h := newStore(t)
	var fs unix.Statfs_t
	check(t, unix.Statfs(h.disks[0].dir, &fs))
	if fs.Type == unix.TMPFS_MAGIC {
		t.Skip("a tmpfs keeps everything in memory")
	}
	if fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("an overlay, as in a container, does not tell what is cached")
	}
	h.recent.limit = 4 << 20
	// The kernel may reclaim pages at any time. It counts those as evicted, but not the pages that
	// the store drops.
	kept := func(r *Replica) int {
		var st unix.Cachestat_t
		err := unix.Cachestat(uint(r.writer.Fd()), &unix.CachestatRange{}, &st, 0)
		if errors.Is(err, unix.ENOSYS) {
			t.Skip("the kernel does not tell what it has cached")
		}
		check(t, err)
		return int(st.Cache+st.Evicted) * pageSize
	}
	c, r := h.createReplica(1)
	small, r2 := h.createReplica(2)
	check(t, small.append(r2, 100_000)) // too little to be looked at
	check(t, r2.Flush())
	for range 8 {
		check(t, c.append(r, 2_000_000))
		check(t, r.Flush())
	}
	if n := kept(r); n < 2_000_000 || n > 5<<20 {
		t.Errorf("%d bytes of %d are still cached", n, len(c.bytes))
	}
	if n := kept(r2); n < 100_000 {
		t.Errorf("only %d bytes of a small chunk are still cached", n)
	}
	c.checkStored(t, h.Store, len(c.bytes))
}
