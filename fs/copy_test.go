package fs

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// copyFile has a new file share the bytes of another one.
func copyFile(t *testing.T, v *Volume, from, to string) lcfs.Ino {
	t.Helper()
	a, err := v.ops.Lookup(bg, lcfs.RootIno, from)
	must(t, err)
	ino := storeFile(t, v, to, "")
	f, err := v.ops.Open(bg, ino, false)
	must(t, err)
	defer v.ops.Release(ino)
	if n, err := v.ops.Copy(bg, ops.Source{Ino: a.Ino, FID: a.FID}, 0, f, 0, a.Size); err != nil || n != a.Size {
		t.Fatalf("%d of %d bytes copied, %v", n, a.Size, err)
	}
	return ino
}

// TestCopiesStay removes most files of a chunk, among them those that others were copied from, and
// changes the volume's key. The copies move elsewhere, so that the chunk can go, and stay the same.
func TestCopiesStay(t *testing.T) { memnet.Run(t, testCopiesStay) }

func testCopiesStay(t *testing.T) {
	v := openVolume(t, newConfig(t))
	waitFor(t, v, true)
	content := func(i int) string { return string(bytes.Repeat([]byte{byte(i), byte(i >> 8), 1}, 20_000)) }
	for i := range 100 {
		storeFile(t, v, fmt.Sprint(i), content(i))
	}
	copies := map[int]lcfs.Ino{}
	for i := 0; i < 100; i += 10 {
		copyFile(t, v, fmt.Sprint(i), fmt.Sprint("first-", i))
		copies[i] = copyFile(t, v, fmt.Sprint("first-", i), fmt.Sprint("copy-", i)) // of a copy
	}
	for i := range 100 {
		must(t, v.ops.Unlink(bg, lcfs.RootIno, fmt.Sprint(i)))
	}
	must(t, v.Rotate(bg))
	must(t, v.Close(bg)) // which closes its chunks

	v = openVolume(t, v.cfg)
	before := chunksOf(t, v, copies)
	harness.Await(t, "the copies to move, and the old key to retire", func() bool {
		return !usesChunks(t, v, copies, before) && hasOneKey(v)
	})
	for i := range copies {
		for _, name := range []string{"first-", "copy-"} {
			if got, err := loadFile(v, fmt.Sprint(name, i)); err != nil || got != content(i) {
				t.Errorf("%s%d has %d other bytes, %v", name, i, len(got), err)
			}
		}
	}
	must(t, v.Close(bg))
}

// TestVerifyCopy checks bytes that two files share, once for both.
func TestVerifyCopy(t *testing.T) { memnet.Run(t, testVerifyCopy) }

func testVerifyCopy(t *testing.T) {
	v := openVolume(t, newConfig(t))
	defer func() { must(t, v.Close(bg)) }()
	storeFile(t, v, "a", "some content")
	copyFile(t, v, "a", "b")
	must(t, v.Sync(bg))
	c, err := v.Contents(bg, "")
	must(t, err)
	if c.Files != 2 || len(c.Chunks) != 1 {
		t.Errorf("%d files in %d chunks", c.Files, len(c.Chunks))
	}
	r, err := v.Verify(bg, c.Chunks)
	if err != nil || r.Good == 0 || r.Damaged+r.Missing > 0 {
		t.Errorf("%+v, %v", r, err)
	}
	files, err := v.Damaged(bg, "", c.Chunks) // it reads through all
	if err != nil || len(files) > 0 {
		t.Errorf("damaged are %q, %v", files, err)
	}
}

// TestCopyThenGone copies files that have no name any more, and closes them: the masters must not
// free them before they hear of the copy.
func TestCopyThenGone(t *testing.T) { memnet.Run(t, testCopyThenGone) }

func testCopyThenGone(t *testing.T) {
	v := openVolume(t, newConfig(t))
	for i := range 5 {
		storeFile(t, v, "a", "some content")
		must(t, v.Close(bg)) // which closes its chunks
		v = openVolume(t, v.cfg)
		waitFor(t, v, true)
		a, err := v.ops.Lookup(bg, lcfs.RootIno, "a")
		must(t, err)
		from, err := v.ops.Open(bg, a.Ino, false)
		must(t, err)
		name := fmt.Sprint("copy-", i)
		to, err := v.ops.Open(bg, storeFile(t, v, name, ""), false)
		must(t, err)
		must(t, v.ops.Unlink(bg, lcfs.RootIno, "a"))
		must(t, v.Sync(bg))
		_, err = v.ops.Copy(bg, ops.Source{Ino: a.Ino, FID: a.FID}, 0, to, 0, a.Size)
		must(t, err)
		v.ops.Release(from.Ino)
		time.Sleep(100 * time.Millisecond) // the change is sent by itself
		if err := v.ops.FsyncFile(bg, to); err != nil {
			t.Errorf("the copy is lost: %v", err)
		}
		v.ops.Release(to.Ino)
		if got, err := loadFile(v, name); err != nil || got != "some content" {
			t.Errorf("the copy has %q, %v", got, err)
		}
	}
	must(t, v.Close(bg))
}
