package ops_test

import (
	"bytes"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestMastersGoBack has the masters forget a change that the mount knows them to have. It asks them
// a few times, gives the program an error, and wants another session, in which it takes what there
// is.
func TestMastersGoBack(t *testing.T) { harness.RunInVirtualTime(t, testMastersGoBack) }

func testMastersGoBack(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	var row []byte
	w.Answer = func(_ *wire.Get, r *wire.Rows) { row = r.Inodes[0] }
	m.attr(t, f)
	w.Answer = nil
	must(t, m.SetXattr(bg, f, "user.a", []byte("b"), 0))
	asked := 0
	w.Answer = func(_ *wire.Get, r *wire.Rows) {
		asked++
		r.Inodes[0] = bytes.Clone(row)
	}
	for range 2 {
		_, err := m.GetAttr(bg, f)
		wantKind(t, "getattr", err, lcfs.Corrupt)
	}
	if n := m.conn.Restarts(); n != 1 || asked > 10 {
		t.Errorf("the mount has asked %d times, and wants %d sessions", asked, n)
	}
	m.names.Reset(lcfs.Fenced, m.conn.Renew)
	_, err := m.GetAttr(bg, f)
	must(t, err)
}
