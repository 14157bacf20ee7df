package edits

import (
	"context"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// pagedMaster has one row on each page.
type pagedMaster struct {
	Master
	rows []*wire.EditRow
	err  error
}

func (m pagedMaster) ListEdits(_ context.Context, q *wire.ListEdits) (*wire.Edits, error) {
	if i := len(q.After); i < len(m.rows) {
		return &wire.Edits{Rows: m.rows[i : i+1], Next: make([]byte, i+1)}, nil
	}
	return &wire.Edits{First: 3, Forgotten: map[uint64]int64{7: 2}}, m.err
}

func newRow(snapshot, order uint64, kind Kind) *wire.EditRow {
	return &wire.EditRow{Snapshot: snapshot, Ino: 9, Edits: []*wire.Edit{{Kind: uint32(kind), Order: order, Ino: 9}}}
}

// TestReadDropsRepeats reads while snapshot 5 is freed, and needs two requests for its inodes.
func TestReadDropsRepeats(t *testing.T) {
	m := pagedMaster{rows: []*wire.EditRow{newRow(5, 20, Content), newRow(4, 10, Content), newRow(4, 20, Content)}}
	list, err := NewReader(m, nil).Read(t.Context(), 4, make([]lcfs.Ino, maxOnly+1)...)
	same := func(e Edit, order uint64) bool { return e.Order == order && e.Snapshot == 4 }
	if !slices.EqualFunc(list.Edits, []uint64{10, 20}, same) || list.First != 3 || list.Forgotten[7] != 2 {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestReadFails(t *testing.T) {
	for want, m := range map[string]pagedMaster{
		"ask":          {err: lcfs.E("ask", lcfs.Stale, nil)},
		"invalid edit": {rows: []*wire.EditRow{newRow(4, 10, Link)}},
	} {
		if _, err := NewReader(m, nil).Read(t.Context(), 4); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
