package ops_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// A program that reads a directory of small files for the first time causes fewer requests than
// there are files: to the masters for names and extents, and to the chunkservers for bytes.
func TestSmallFilesComeTogether(t *testing.T) { synctest.Test(t, testSmallFilesComeTogether) }

func testSmallFilesComeTogether(t *testing.T) {
	const files = 1000
	w := newWorld(t).withData(t)
	first := w.mount(t, false)
	first.grantVolumeLease()
	dir := first.create(t, lcfs.RootIno, "dir", meta.TypeDir|0o755)
	name := func(i int) string { return fmt.Sprint("file", i) }
	content := func(i int) []byte { return bytes.Repeat([]byte(name(i)), i%50+1) }
	for i := range files {
		ino := first.create(t, dir, name(i), meta.TypeFile|0o644)
		f, err := first.Open(bg, ino, false)
		must(t, err)
		must(t, first.Write(bg, f, 0, content(i)))
		first.Release(ino)
	}
	must(t, first.data.Flush(bg))
	first.recallVolumeLease(t)
	w.cluster.CloseAll()

	var asked atomic.Int32
	answer := w.Answer
	w.Answer = func(g *wire.Get, rows *wire.Rows) {
		asked.Add(1)
		answer(g, rows)
	}
	reads := w.cluster.Stats.Reads
	m := w.mount(t, false)
	m.grantVolumeLease()
	for i := range files {
		a, err := m.Lookup(bg, dir, name(i))
		must(t, err)
		f, err := m.Open(bg, a.Ino, false)
		must(t, err)
		got := make([]byte, 1000)
		n, err := m.Read(bg, f, 0, got)
		must(t, err)
		if want := content(i); !bytes.Equal(got[:n], want) {
			t.Fatalf("%s has %q, want %q", name(i), got[:n], want)
		}
		m.Release(a.Ino)
		synctest.Wait()
	}
	if n := asked.Load(); n > files/10 {
		t.Errorf("%d questions to the masters for %d files", n, files)
	}
	if n := w.cluster.Count().Reads - reads; n > files/10 {
		t.Errorf("%d requests to the chunkservers for %d files", n, files)
	}
	if _, err := m.Lookup(bg, dir, "none"); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("a name that does not exist: %v", err)
	}
	before := asked.Load()
	m.create(t, dir, "new", meta.TypeFile|0o644)
	if asked.Load() != before {
		t.Error("the masters are asked for a name although all of the directory have come")
	}
}
