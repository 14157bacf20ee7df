package meta

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

var update = flag.Bool("update", false, "write the golden files anew")

func sampleCommit() *Commit {
	fid, sid := lcfs.FID{1, 2}, lcfs.SessionID{3, 4}
	dir := Inode{Ino: 1, FID: fid, E: 1, Mode: TypeDir | 0o755, Nlink: 2, V: 9, SID: sid, Seq: 5, Auth: []byte("dir")}
	file := Inode{Ino: 77, FID: lcfs.FID{7}, E: 1, Mode: TypeFile | 0o644, UID: 1, GID: 2, Size: 1 << 40, Atime: 1,
		Mtime: 2,
		Ctime: 3, Btime: 4, Parent: 1, ParentFID: fid, Nlink: 1, V: 1, SID: sid, Seq: 5, Auth: []byte("file")}
	ext := Extent{Off: lcfs.WindowSize, Len: 10, Chunk: 8, Block: 64, Skip: 5, Sealed: 20}
	return &Commit{
		Chunks: []ChunkCommit{{Chunk: 8, Old: 64, Length: 128, Root: lcfs.Hash{1}, MAC: [16]byte{2}, Synced: 64,
			SyncedRoot: lcfs.Hash{3}, Receipts: [][]byte{[]byte("a"), []byte("bc")}, RedoOff: 64,
			Redo: make([]byte, 64)}},
		Inodes:   []Inode{dir, file},
		Removed:  []Dentry{{Parent: 1, Name: []byte("sealed"), Ino: 76, FID: lcfs.FID{6}, Type: 8, Tag: []byte("t")}},
		Dentries: []Dentry{{Parent: 1, Name: []byte("sealed"), Ino: 77, FID: lcfs.FID{7}, Type: 8, Tag: []byte("u")}},
		Cut:      []ExtentKey{{77, 4}},
		Extents:  []FileExtent{{77, ext}},
		Windows:  []Window{{Ino: 77, Index: 1, V: 1, Auth: []byte("w")}},
		Xattrs:   []Xattr{{Ino: 77, Name: []byte("n"), Value: []byte("v")}},
		Unset:    []Xattr{{Ino: 77, Name: []byte("m"), Value: []byte{}}},
	}
}

func TestCommitRoundTrip(t *testing.T) {
	b := sampleCommit().Append(nil)
	got, err := ParseCommit(b)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, sampleCommit()) {
		t.Fatalf("got  %+v\nwant %+v", got, sampleCommit())
	}
	for i := range b {
		if _, err := ParseCommit(b[:i]); err == nil {
			t.Fatalf("a commit cut to %d of %d bytes was accepted", i, len(b))
		}
	}
}

// TestGolden holds the layouts: a change here is a change of the disk format.
func TestGolden(t *testing.T) {
	path := filepath.Join("testdata", "commit.hex")
	got := hex.EncodeToString(sampleCommit().Append(nil))
	if *update {
		if err := os.WriteFile(path, []byte(got+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != strings.TrimSpace(string(want)) {
		t.Fatalf("layout changed:\n%s", got)
	}
}

// TestExtentEpoch holds where an extent says with which key its chunk is sealed: there earlier
// releases write 0, read nothing unless the extent is compressed, and keep what they find.
func TestExtentEpoch(t *testing.T) {
	const head, tail = "01" + "0000000004000000" + "0000000a" + "0000000000000008" + "00000040" + "00000005" + "00000014" +
		"00000000000000000000000000000000", "00"
	for row, want := range map[string]Extent{
		head + "00" + "00000000" + tail: {},
		head + "00" + "00000002" + tail: {Epoch: 2},
		head + "01" + "00000002" + tail: {Codec: 1, Stored: 2},
	} {
		want.Off, want.Len, want.Chunk, want.Block, want.Skip, want.Sealed = lcfs.WindowSize, 10, 8, 64, 5, 20
		b, err := hex.DecodeString(row)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ParseExtent(b); err != nil || got != want {
			t.Errorf("%s is read as %+v, %v", row, got, err)
		}
		if got := hex.EncodeToString(want.Append(nil)); got != row {
			t.Errorf("%+v is written as %s", want, got)
		}
	}
}

func TestExtentBounds(t *testing.T) {
	good := Extent{Off: 0, Len: 10, Chunk: 1, Block: 64, Sealed: 10}
	for name, change := range map[string]func(*Extent){
		"empty":                  func(e *Extent) { e.Len = 0 },
		"crosses a window":       func(e *Extent) { e.Off = lcfs.WindowSize - 1 },
		"negative offset":        func(e *Extent) { e.Off = -1 },
		"longer than its run":    func(e *Extent) { e.Skip = 1 },
		"in the header":          func(e *Extent) { e.Block = 0 },
		"behind the largest":     func(e *Extent) { e.Block = lcfs.MaxChunkSize },
		"behind the last offset": func(e *Extent) { e.Off = lcfs.MaxFileSize },
	} {
		bad := good
		change(&bad)
		if _, err := ParseExtent(bad.Append(nil)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, err := ParseExtent(good.Append(nil)); err != nil {
		t.Error(err)
	}
}

func FuzzCommit(f *testing.F) {
	f.Add(sampleCommit().Append(nil))
	f.Add([]byte{version})
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := ParseCommit(b)
		if err == nil && !bytes.Equal(c.Append(nil), b) {
			t.Fatal("two encodings of one commit")
		}
	})
}

func FuzzRows(f *testing.F) {
	c := sampleCommit()
	f.Add(c.Inodes[0].Append(nil))
	f.Add(c.Dentries[0].Append(nil))
	f.Add(c.Extents[0].Extent.Append(nil))
	c.Extents[0].Epoch = 2
	f.Add(c.Extents[0].Extent.Append(nil))
	f.Add(c.Windows[0].Append(nil))
	f.Add(c.Xattrs[0].Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if n, err := ParseInode(b); err == nil && !bytes.Equal(n.Append(nil), b) {
			t.Fatal("inode")
		}
		if d, err := ParseDentry(b); err == nil && !bytes.Equal(d.Append(nil), b) {
			t.Fatal("dentry")
		}
		if e, err := ParseExtent(b); err == nil && !bytes.Equal(e.Append(nil), b) {
			t.Fatal("extent")
		}
		if w, err := ParseWindow(b); err == nil && !bytes.Equal(w.Append(nil), b) {
			t.Fatal("window")
		}
		if x, err := ParseXattr(b); err == nil && !bytes.Equal(x.Append(nil), b) {
			t.Fatal("xattr")
		}
	})
}
