package ops_test

import (
	"strings"
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// TestSalvageOfPerson gives lost+found, and all in it, the owner of the volume's top.
func TestSalvageOfPerson(t *testing.T) { harness.RunInVirtualTime(t, testSalvageOfPerson) }

func testSalvageOfPerson(t *testing.T) {
	w := newWorld(t).withData(t)
	w.mounter = ops.Owners{Person: &ops.Caller{UID: 1000}}.StoredCaller(ops.Caller{UID: 1000})
	m := w.mount(t, false)
	m.grantVolumeLease()
	_, err := m.SetAttr(bg, root, ops.Change{UID: new(uint32(7))})
	must(t, err)
	first, err := m.Create(bg, root, "first", meta.TypeFile|0o600, 0, w.mounter) // reserves numbers and a chunk
	must(t, err)
	m.write(t, first.Ino, 0, "text")
	must(t, m.SyncAll(bg))
	m.conn.Hold()
	a, err := m.Create(bg, root, "new", meta.TypeFile|0o600, 0, w.mounter)
	must(t, err)
	m.write(t, a.Ino, 0, "text")
	m.endSession()
	must(t, m.keeper.Save(bg))
	all := w.mount(t, false).describeBelow(t, root, "", map[string]string{})
	for name, what := range all {
		if strings.Fields(what)[1] != "7" {
			t.Errorf("%s is %q", name, what)
		}
	}
	if len(all) != 5 || all["lost+found"] != "40700 7 " {
		t.Errorf("want the first file, and lost+found with a directory, a list and the new one:\n%s", formatLines(all))
	}
}
