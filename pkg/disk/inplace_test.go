package disk_test

import (
	"os"
	"path/filepath"
	"testing"

	"lcfs/pkg/disk"
	"lcfs/pkg/disktest"
)

// TestInPlace writes over a preallocated file on a full disk, and shares its blocks with a snapshot
// or a copy.
func TestInPlace(t *testing.T) {
	for kind, share := range map[string][]string{
		"btrfs": {"btrfs", "subvolume", "snapshot", ".", "snapshot"},
		"xfs":   {"cp", "--reflink=always", "file", "copy"},
	} {
		t.Run(kind, func(t *testing.T) {
			const size, part = 8 << 20, 1 << 20
			dir := disktest.Image(t, kind, 512<<20)
			f, err := disk.OS{}.OpenFile(filepath.Join(dir, "file"), os.O_RDWR|os.O_CREATE, 0o600)
			must(t, err)
			defer f.Close()
			write := func(off int64) error {
				_, err := f.WriteAt(make([]byte, part), off)
				return err
			}
			must(t, f.Preallocate(size))
			for off := int64(0); off < size; off += part {
				must(t, write(off))
			}
			must(t, f.Sync())
			free := disktest.Fill(t, dir)
			if disk.Copies(f, 0, size) {
				t.Error("it is said to be copied when it is written over")
			}
			must(t, write(0))
			must(t, f.Sync())
			free()
			t.Chdir(dir)
			disktest.Run(t, share[0], share[1:]...)
			if !disk.Copies(f, part, part) {
				t.Error("it is said to be written over in place, and others share its blocks")
			}
			free = disktest.Fill(t, dir)
			if write(part) == nil {
				t.Error("it was written over in place, although others share its blocks")
			}
			free()
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
