package fusefs

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// TestRenameMeetsMove: the kernel repeats the lookup of the new name with the locks of the rename,
// so a wait would be in vain. The second try of the call begins with another name, and gets ESTALE
// unless it waits until the old entry is gone.
func TestRenameMeetsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &dirMove{ino: 2, from: place{3, "old"}, to: place{4, "new"}, done: make(chan struct{})}
		m.start.Do(func() { time.AfterFunc(patience/2, func() { close(m.done) }) })
		fs := new(filesystem)
		fs.places = newDirPlaces()
		fs.places.threads[0] = m // thread 0 cannot be inspected, so it may be renaming
		fs.places.met.Store(true)
		lookUp := func(at place) time.Duration {
			began, header := time.Now(), fuse.InHeader{NodeId: uint64(at.dir), Length: 1 << 10}
			fs.awaitMovedEntry(&request{in: append(bytesOf(&header), at.name...),
				call: &call{conn: &conn{}, opcode: opLookup, node: header.NodeId, done: make(chan struct{})}})
			return time.Since(began)
		}
		if waited := lookUp(m.to); waited != 0 {
			t.Errorf("the repeated lookup waits for %v", waited)
		}
		if waited := lookUp(place{1, "parent"}); waited != patience/2 {
			t.Errorf("the second try waits for %v, but the old entry stays for %v", waited, patience/2)
		}
	})
}
