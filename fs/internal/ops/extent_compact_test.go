package ops_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestCompactSmallFiles has many small files taken out of the chunk that they share, while a
// program changes some of them. All have what was written last.
func TestCompactSmallFiles(t *testing.T) { harness.RunInVirtualTime(t, testCompactSmallFiles) }

func testCompactSmallFiles(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	write := func(ino lcfs.Ino, p string) {
		f, err := m.Open(bg, ino, false)
		must(t, err)
		must(t, m.Write(bg, f, 0, []byte(p)))
		m.Release(ino)
	}
	where := func(ino lcfs.Ino) lcfs.ChunkID {
		list, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: 100})
		must(t, err)
		return list[0].Chunk
	}
	var inos []lcfs.Ino
	for i := range 300 {
		inos = append(inos, m.create(t, lcfs.RootIno, fmt.Sprint(i), meta.TypeFile|0o644))
		write(inos[i], fmt.Sprintf("%0100d", i))
	}
	must(t, m.SyncAll(bg))
	c, old := &wire.Compact{}, map[lcfs.ChunkID]bool{}
	for _, ino := range inos {
		if id := where(ino); !old[id] {
			old[id] = true
			c.Chunks = append(c.Chunks, uint64(id))
		}
		c.Windows = append(c.Windows, &wire.WindowRef{Ino: uint64(ino)})
	}
	m.Compact(c)
	for i := 0; i < len(inos); i += 7 {
		write(inos[i], "new")
	}
	must(t, m.SyncAll(bg))
	for _, ino := range inos[1:7] { // of all others the program may have written a part
		harness.Await(t, fmt.Sprintf("file %d to move", ino), func() bool { return !old[where(ino)] })
	}
	for i, ino := range inos {
		want := fmt.Sprintf("%0100d", i)
		if i%7 == 0 {
			want = "new" + want[3:]
		}
		got := make([]byte, 200)
		f, err := m.Open(bg, ino, false)
		must(t, err)
		n, err := m.Read(bg, f, 0, got)
		must(t, err)
		if string(got[:n]) != want {
			t.Errorf("file %d has %q", i, got[:n])
		}
		m.Release(ino)
	}
}

// TestCompactElsewhere has a file moved by one mount and then by another one, which has read it
// before that.
func TestCompactElsewhere(t *testing.T) { harness.RunInVirtualTime(t, testCompactElsewhere) }

func testCompactElsewhere(t *testing.T) {
	w := newWorld(t).withData(t)
	mounts := []*mount{w.mount(t, false), w.mount(t, false)}
	ino := mounts[0].create(t, lcfs.RootIno, "file", meta.TypeFile|0o644)
	f, err := mounts[0].Open(bg, ino, false)
	must(t, err)
	must(t, mounts[0].Write(bg, f, 0, []byte("content")))
	mounts[0].Release(ino)
	must(t, mounts[0].SyncAll(bg))
	where := func(m *mount) lcfs.ChunkID {
		list, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: 100})
		must(t, err)
		return list[0].Chunk
	}
	old := where(mounts[1])
	for i, m := range mounts {
		m.Compact(&wire.Compact{Chunks: []uint64{uint64(old)}, Windows: []*wire.WindowRef{{Ino: uint64(ino)}}})
		now := old
		harness.Await(t, fmt.Sprintf("mount %d to move the file", i), func() bool {
			now = where(w.mount(t, false))
			return now != old
		})
		old = now
	}
}

// TestCompactRemovedFile: no commit moves the bytes of a removed file, although the mount still
// knows its extents.
func TestCompactRemovedFile(t *testing.T) {
	for _, openElsewhere := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			if !openElsewhere {
				m.grantVolumeLease()
			}
			ino := m.create(t, root, "file", meta.TypeFile|0o644)
			f, err := m.Open(bg, ino, false)
			must(t, err)
			must(t, m.Write(bg, f, 0, []byte("content")))
			m.Release(ino)
			must(t, m.SyncAll(bg))
			list, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: 100})
			must(t, err)
			if openElsewhere {
				_, err := w.mount(t, false).Open(bg, ino, false)
				must(t, err)
			}
			must(t, m.Unlink(bg, root, "file"))
			before := w.cluster.Count()
			m.Compact(&wire.Compact{Chunks: []uint64{uint64(list[0].Chunk)},
				Windows: []*wire.WindowRef{{Ino: uint64(ino)}}})
			time.Sleep(10 * time.Second)
			if now := w.cluster.Count(); now.Reads != before.Reads || now.Opened != before.Opened {
				t.Errorf("open elsewhere: %v; the chunks saw %+v before, and now %+v", openElsewhere, before, now)
			}
		})
	}
}

// TestCompactWindowsOfOneFile: the windows move in parallel, so their updates meet in one commit.
func TestCompactWindowsOfOneFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const windows = 32
		w := newWorld(t).withData(t)
		commit := w.Refuse
		w.Refuse = func(c *meta.Commit) lcfs.Kind {
			time.Sleep(time.Millisecond) // further updates gather meanwhile
			return commit(c)
		}
		m := w.mount(t, false)
		ino := m.create(t, root, "file", meta.TypeFile|0o644)
		f, err := m.Open(bg, ino, false)
		must(t, err)
		c := &wire.Compact{}
		for i := range uint32(windows) {
			must(t, m.Write(bg, f, int64(i)*lcfs.WindowSize, []byte{byte(i)}))
			c.Windows = append(c.Windows, &wire.WindowRef{Ino: uint64(ino), Index: i})
		}
		must(t, m.SyncAll(bg))
		all := lcfs.Range{Len: windows * lcfs.WindowSize}
		old, _, err := m.store.Extents(bg, ino, all)
		must(t, err)
		for _, e := range old {
			c.Chunks = append(c.Chunks, uint64(e.Chunk))
		}
		m.Compact(c)
		time.Sleep(time.Minute)
		if n := w.cluster.Count().Reads; n != windows {
			t.Errorf("%d reads for %d windows", n, windows)
		}
		cold := w.mount(t, false)
		now, _, err := cold.store.Extents(bg, ino, all)
		must(t, err)
		f, err = cold.Open(bg, ino, false)
		must(t, err)
		for i, e := range old {
			got := []byte{0xff}
			_, err := cold.Read(bg, f, e.Off, got)
			if must(t, err); got[0] != byte(i) || now[i].Chunk == e.Chunk {
				t.Errorf("window %d has %v in chunk %s, and was in chunk %s", i, got, now[i].Chunk, e.Chunk)
			}
		}
	})
}
