package state

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// TestReleasedStores opens a store of each format that a released master can leave behind, and
// restores its raft snapshot. The code of the commit in the file's name wrote both, after a run of
// a workload. Both must give the same rows, and must reach the newest format.
func TestReleasedStores(t *testing.T) {
	for name, format := range map[string]uint8{
		"1-cf5c48d": 0, "2-815ecf3": versionedFormat, "3-815ecf3": snapshotFormat, "4-815ecf3": indexedFormat,
		"5-bc2561e6": codedFormat, "6-bc2561e6": projectFormat,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join("testdata", "released", name)
			opened, restored := openTest(t, unpackStore(t, path+".db.zst")), openTest(t, t.TempDir())
			defer opened.Close()
			defer restored.Close()
			stream, err := os.ReadFile(path + ".snapshot")
			if err != nil {
				t.Fatal(err)
			}
			if err := restored.Restore(bytes.NewReader(stream)); err != nil {
				t.Fatal(err)
			}
			if s := opened.totals; s.format != format || s.Counters.Inodes < 20 ||
				digestRows(opened) != digestRows(restored) {
				t.Fatalf("the store has format %d and %d inodes, or other rows than its snapshot", s.format,
					s.Counters.Inodes)
			}
			checkState(t, opened)
			applyNext(t, opened, &RaiseClusterVersion{NewestVersion})
			sweepAll(t, opened)
			for applyNext(t, opened, &CountMetadata{}).More {
			}
			checkState(t, opened)
			opened.View(func(v *View) {
				if !v.IsIndexed() {
					t.Error("the indexes are incomplete")
				}
				if v.NeedsMetadataCount() {
					t.Error("the metadata is not counted")
				}
			})
		})
	}
}

// unpackStore decompresses a state.db into a new directory.
func unpackStore(t *testing.T, path string) (dir string) {
	packed, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	db, err := zstd.DecodeTo(nil, packed)
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, fileName), db, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}
