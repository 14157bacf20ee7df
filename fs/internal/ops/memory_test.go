package ops_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestCacheKeepsToMemory makes more inodes, more attributes, or more small files than the memory
// limit has room for. The mount must evict them, and so has to ask the masters again.
func TestCacheKeepsToMemory(t *testing.T) {
	const limit = 8 << 20
	for name, c := range map[string]struct{ files, bytes, content int }{
		"inodes": {limit / 800, 0, 0}, "attributes": {300, 60_000, 0},
		"small files": {limit / 1600, 0, 100}, // each takes 1,300 bytes, and as much in garbage
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t)
			w.withData(t)
			m := w.mount(t, false, func(c *metadata.Config) { c.MemoryLimit = limit })
			m.grantVolumeLease()
			value, inos := bytes.Repeat([]byte{1}, c.bytes), make([]lcfs.Ino, c.files)
			for i := range inos {
				inos[i] = m.create(t, root, fmt.Sprint(i), meta.TypeFile|0o644)
				if c.bytes > 0 {
					must(t, m.SetXattr(bg, inos[i], "user.large", value, 0))
				}
				if c.content > 0 {
					f := m.openFile(t, inos[i])
					must(t, m.Write(bg, f, 0, make([]byte, c.content)))
					m.Release(inos[i])
				}
				if c.bytes > 0 || i%100 == 0 {
					must(t, m.SyncAll(bg))
				}
			}
			var asked atomic.Int64
			w.Answer = func(*wire.Get, *wire.Rows) { asked.Add(1) }
			for _, ino := range inos {
				got, err := m.GetXattr(bg, ino, "user.large")
				if !bytes.Equal(got, value) || (err == nil) != (c.bytes > 0) {
					t.Fatalf("inode %d has %d bytes, %v", ino, len(got), err)
				}
			}
			if n := int(asked.Load()); n < c.files/3 {
				t.Errorf("only %d of %d inodes were evicted", n, c.files)
			}
		}))
	}
}
