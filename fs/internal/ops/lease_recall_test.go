package ops_test

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// A file that was opened under the lease gets no Flush when it is closed. Other mounts must still
// see data that is written after the lease has ended.
func TestWriteAfterRecall(t *testing.T) { harness.RunInVirtualTime(t, testWriteAfterRecall) }

func testWriteAfterRecall(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, lcfs.RootIno, "file", meta.TypeFile|0o644)
	f, err := m.Open(bg, ino, false)
	must(t, err)
	if !f.Quiet {
		t.Error("a handle of the lease's time wants to be flushed")
	}
	must(t, m.Write(bg, f, 0, []byte("before ")))
	m.recallVolumeLease(t)
	must(t, m.data.WriteOutIf(bg, matchAll))
	must(t, m.Write(bg, f, 7, []byte("after")))
	m.Release(ino)

	f, err = other.Open(bg, ino, false)
	must(t, err)
	defer other.Release(ino)
	if f.Quiet {
		t.Error("a handle without the lease does not want to be flushed")
	}
	got := make([]byte, 20)
	n, err := other.Read(bg, f, 0, got)
	must(t, err)
	if string(got[:n]) != "before after" {
		t.Errorf("the other mount reads %q", got[:n])
	}
}
