package filedata

import (
	"context"
	"testing"

	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// TestSharesOfDirtyBytes lets one project write, without a flush, until it has to wait. Another
// project can still write.
func TestSharesOfDirtyBytes(t *testing.T) { harness.RunInVirtualTime(t, testSharesOfDirtyBytes) }

func testSharesOfDirtyBytes(t *testing.T) {
	_, c := startData(t, 0)
	d := New(newConfig(c, 64<<20)) // without Run
	defer d.Close()
	d.meter.limit.Store(d.meter.most)
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	ino, p := lcfs.Ino(1), make([]byte, 256<<10)
	write := func(project lcfs.ProjectID) error {
		ino++
		return d.Write(context.WithValue(impatient, shares.Key{}, &shares.Party{Project: project}), ino,
			lcfs.FID{byte(ino)}, Rules{}, 0, p, 1)
	}
	for write(1) == nil {
	}
	if got := d.mem.Used() >> 20; got != 28 {
		t.Errorf("one project has %d MiB of 32", got)
	}
	for range 8 {
		if err := write(2); err != nil {
			t.Fatal("the other project: ", err)
		}
	}
	for i := range ino {
		d.Forget(i + 1)
	}
	if n := d.mem.Used() | d.mem.Held(shares.Party{Project: 1}); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// TestSmallFilesCountInFull: the memory limit holds for files whose bookkeeping outweighs their
// bytes.
func TestSmallFilesCountInFull(t *testing.T) {
	_, c := startData(t, 0)
	const limit = 16 << 20
	d := New(newConfig(c, limit)) // without Run
	defer d.Close()
	d.meter.limit.Store(d.meter.most)
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	files := lcfs.Ino(1)
	for d.Write(impatient, files, lcfs.FID{1}, Rules{}, 0, []byte("x"), 1) == nil {
		files++
	}
	if files > limit/(4<<10) {
		t.Errorf("%d files wait in memory", files)
	}
	for ino := range files {
		d.Forget(ino + 1)
	}
	if n := d.mem.Used() | d.overhead.Load(); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}
