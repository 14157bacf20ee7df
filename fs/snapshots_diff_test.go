package fs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// TestDiff compares what is said of the differences between snapshots, and between one and
// now, with all that there is.
func TestDiff(t *testing.T) { memnet.Run(t, testDiff) }

func testDiff(t *testing.T) {
	t.Log("seed", *seed)
	v := openVolume(t, newConfig(t))
	waitFor(t, v, true)
	w := opstest.New(*seed, 0, []lcfs.Ino{lcfs.RootIno}, v.ops)
	var all []map[string]string
	for i := range 5 {
		for range *steps / 8 {
			must(t, w.Step())
		}
		if i < 4 {
			takeSnapshot(t, v, fmt.Sprint("s", i))
		}
		all = append(all, describeTree(t, v.ops, lcfs.RootIno, "", map[string]string{}))
	}
	for from := range 4 {
		for to := range 5 {
			name := fmt.Sprint("s", to)
			if to == 4 {
				name = ""
			}
			list, err := v.Diff(bg, fmt.Sprint("s", from), name, "/")
			must(t, err)
			checkDifferences(t, all[from], all[to], list)
		}
	}
	if _, err := v.Diff(bg, "s0", "", "/nowhere"); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("a directory that never was: %v", err)
	}
	must(t, v.Close(bg))
}

// TestDiffLinked changes a file that has a second name in a directory where nothing else changes.
func TestDiffLinked(t *testing.T) { memnet.Run(t, testDiffLinked) }

func testDiffLinked(t *testing.T) {
	v := openVolume(t, newConfig(t))
	file := storeFile(t, v, "a", "before")
	dir, err := v.ops.Create(bg, lcfs.RootIno, "d", meta.TypeDir|0o755, 0, ops.Caller{})
	must(t, err)
	_, err = v.ops.Link(bg, file, dir.Ino, "b")
	must(t, err)
	must(t, v.Sync(bg))
	takeSnapshot(t, v, "s")
	_, err = v.ops.SetAttr(bg, file, ops.Change{Size: new(int64)})
	must(t, err)
	list, err := v.Diff(bg, "s", "", "/")
	must(t, err)
	if len(list) != 2 || list[0].Path != "a" || list[1].Path != "d/b" {
		t.Errorf("%+v, want that a and d/b have changed", list)
	}
	must(t, v.Close(bg))
}

// TestDiffSameTime writes to files, and gives them their old mtime back. Only the bytes can tell
// which of them have changed.
func TestDiffSameTime(t *testing.T) { memnet.Run(t, testDiffSameTime) }

func testDiffSameTime(t *testing.T) {
	const far = 1 << 40
	v := openVolume(t, newConfig(t))
	write := func(ino lcfs.Ino, off int64, text string) {
		f, err := v.ops.Open(bg, ino, false)
		must(t, err)
		defer v.ops.Release(ino)
		must(t, v.ops.Write(bg, f, off, []byte(text)))
		_, err = v.ops.SetAttr(bg, ino, ops.Change{Mtime: new(int64)})
		must(t, err)
	}
	later := map[string]struct {
		off  int64
		text string
	}{"start": {0, "S"}, "hole": {far / 2, "h"}, "end": {far, "E"}, "same bytes": {far, "end"}, "only dated": {}}
	inos := map[string]lcfs.Ino{}
	for name := range later {
		inos[name] = storeFile(t, v, name, "start")
		write(inos[name], far, "end")
	}
	must(t, v.Sync(bg))
	takeSnapshot(t, v, "before")
	for name, w := range later {
		write(inos[name], w.off, w.text)
	}
	want := []Difference{{What: diff.Changed, Path: "end"}, {What: diff.Changed, Path: "hole"},
		{What: diff.Changed, Path: "start"}}
	for _, to := range []string{"", "after"} {
		if to != "" {
			takeSnapshot(t, v, to)
		}
		if got, err := v.Diff(bg, "before", to, "/"); err != nil || !slices.Equal(got, want) {
			t.Errorf("up to %q: %+v, %v; want %+v", to, got, err, want)
		}
	}
	must(t, v.Close(bg))
}

// TestDatedOverwrite overwrites a file under a lease and sets its time. The bytes must not reach
// the masters after the new ctime: a scheduled snapshot in between would differ from the present
// in its bytes alone.
func TestDatedOverwrite(t *testing.T) { memnet.Run(t, testDatedOverwrite) }

func testDatedOverwrite(t *testing.T) {
	v := openVolume(t, newConfig(t))
	waitFor(t, v, true)
	f, err := v.ops.Open(bg, storeFile(t, v, "file", "old"), false)
	must(t, err)
	must(t, v.Sync(bg))
	must(t, v.ops.Write(bg, f, 0, []byte("new")))
	_, err = v.ops.SetAttr(bg, f.Ino, ops.Change{Mtime: new(int64)})
	must(t, err)
	if n := v.data.PendingBytes(f.Ino); n > 0 {
		t.Errorf("%d bytes are not committed", n)
	}
	v.ops.Release(f.Ino)
	must(t, v.Close(bg))
}

// checkDifferences checks that differences name each path that is not the same before and after.
func checkDifferences(t *testing.T, before, after map[string]string, list []Difference) {
	t.Helper()
	named := func(path string, of func(*Difference) string) bool {
		return slices.ContainsFunc(list, func(d Difference) bool {
			at := "/" + of(&d)
			return at == path || d.Dir && strings.HasPrefix(path, at+"/")
		})
	}
	was := func(d *Difference) string {
		if d.What == diff.Moved {
			return d.From
		}
		return d.Path
	}
	for path := range before {
		if _, there := after[path]; !there && !named(path, was) {
			t.Errorf("nothing says that %s has gone: %v", path, list)
		}
	}
	for path, what := range after {
		if before[path] != what && !named(path, func(d *Difference) string { return d.Path }) &&
			bytesOf(before[path]) != bytesOf(what) {
			t.Errorf("nothing says that %s is new or another one: %v\n%s\n%s", path, list, before[path], what)
		}
	}
}

// bytesOf is the end of what everything says of a file: what is in it.
func bytesOf(what string) string { return what[strings.LastIndex(what, "}")+1:] }
