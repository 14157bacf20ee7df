package heal

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// copyOf is one replica on a disk.
type copyOf struct{ chunk, leaves string }

// TestDamage damages every chunk in some way, half the time while no chunkserver runs: all replicas
// in another leaf each, some in the list of leaves too, or all but one beyond recognition. Each
// file can be read at once, with the right bytes, and then all is mended.
func TestDamage(t *testing.T) {
	w := newDefaultCluster(t)
	for i, size := range []int64{10, 70_000, 300_000, 1 << 20, 5 << 20, 20 << 20} {
		if err := w.Write(fmt.Sprint(i), size, 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	w.Sound()
	for i := range int(harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 2)) {
		stopped := i%2 == 1
		for s := range servers {
			if stopped {
				w.Kill(t, Server(s))
			}
		}
		w.damage()
		w.ReadAll() // which starts the servers
		if out, err := w.Command("scrub").CombinedOutput(); err == nil && !stopped {
			t.Errorf("scrub has found nothing: %s", out)
		}
		w.Sound()
	}
	w.ReadAll()
}

// damage leaves each leaf of each chunk on one server at least.
func (w *CheckedCluster) damage() {
	w.Helper()
	chunks := map[string][]copyOf{}
	files, err := filepath.Glob(filepath.Join(w.Dir, "data", "chunkserver-*", "chunks", "*", "*.chunk"))
	if err != nil {
		w.Fatal(err)
	}
	for _, path := range files {
		id := filepath.Base(path)
		chunks[id] = append(chunks[id], copyOf{path, strings.TrimSuffix(path, ".chunk") + ".leaves"})
	}
	for _, id := range slices.Sorted(maps.Keys(chunks)) {
		copies := chunks[id]
		w.Rand.Shuffle(len(copies), func(i, j int) { copies[i], copies[j] = copies[j], copies[i] })
		st, err := os.Stat(copies[0].chunk)
		if err != nil {
			w.Fatal(err)
		}
		leaves := int((st.Size() + lcfs.LeafSize - 1) / lcfs.LeafSize)
		if leaves >= len(copies) && w.Rand.IntN(2) == 0 {
			first, too := w.Rand.IntN(leaves), w.Rand.IntN(2) == 0
			for i, c := range copies {
				if too {
					w.Change(c.leaves, func(b []byte) []byte { b[w.Rand.IntN(len(b))]++; return b })
				}
				from := int64((first + i) % leaves * lcfs.LeafSize)
				at := from + w.Rand.Int64N(min(lcfs.LeafSize, st.Size()-from))
				w.Logf("%s: byte %d, and one of its leaves: %v", c.chunk, at, too)
				w.Change(c.chunk, func(b []byte) []byte { b[at]++; return b })
			}
			continue
		}
		for _, c := range copies[1:] {
			w.wreck(c, files[w.Rand.IntN(len(files))])
		}
	}
}

// wreck leaves little of a replica. other is the file of any chunk.
func (w *CheckedCluster) wreck(c copyOf, other string) {
	w.Helper()
	ways := []struct {
		what string
		do   func()
	}{
		{"cut off", func() { w.Change(c.chunk, func(b []byte) []byte { return b[:w.Rand.IntN(len(b))] }) }},
		{"zeroed", func() { w.Change(c.chunk, func(b []byte) []byte { clear(b); return b }) }},
		{"header changed", func() {
			w.Change(c.chunk,
				func(b []byte) []byte { b[w.Rand.IntN(lcfs.ChunkHeaderSize)]++; return b })
		}},
		{"other chunk", func() { w.replace(c.chunk, other) }},
		{"other chunk and its leaves", func() {
			w.replace(c.chunk, other)
			w.replace(c.leaves, strings.TrimSuffix(other, ".chunk")+".leaves")
		}},
		{"leaves changed", func() { w.Change(c.leaves, func(b []byte) []byte { b[w.Rand.IntN(len(b))]++; return b }) }},
		{"leaves cut off", func() { w.Change(c.leaves, func(b []byte) []byte { return b[:w.Rand.IntN(len(b))] }) }},
		{"deleted", func() { w.Must(os.Remove(c.chunk)) }},
		{"leaves deleted", func() { w.Must(os.Remove(c.leaves)) }},
		{"all deleted", func() { w.Must(os.Remove(c.chunk)); w.Must(os.Remove(c.leaves)) }},
	}
	way := ways[w.Rand.IntN(len(ways))]
	w.Logf("%s: %s", c.chunk, way.what)
	way.do()
}

// replace gives a file the content of another one, as far as that is still there.
func (w *CheckedCluster) replace(path, from string) {
	w.Helper()
	b, _ := os.ReadFile(from)
	w.Must(os.WriteFile(path, b, 0o600))
}

// TestOldDisk puts an old copy of a whole server's directory in its place.
func TestOldDisk(t *testing.T) {
	w := newDefaultCluster(t)
	disk := filepath.Join(w.Dir, "data", Server(0))
	old := disk + ".old"
	write := func(names ...string) {
		for _, name := range names {
			if err := w.Write(name, 1+w.Rand.Int64N(3<<20), 0, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	write("kept", "removed", "replaced")
	w.Sound()
	w.Signal(t, Server(0), syscall.SIGSTOP)
	out, err := exec.Command("cp", "-a", disk, old).CombinedOutput()
	w.Signal(t, Server(0), syscall.SIGCONT)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.Must(os.Remove(filepath.Join(w.Mounts[0], "removed")))
	delete(w.Sums, "removed")
	write("replaced", "new", "newer")
	w.Sound()
	w.Kill(t, Server(0))
	w.Must(os.RemoveAll(disk))
	w.Must(os.Rename(old, disk))
	w.ReadAll()
	w.Sound()
}
