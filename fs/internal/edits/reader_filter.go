package edits

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const maxNamed = 32768 // inodes in a request

// filteredMaster drops edits from each page, so that they take no memory.
type filteredMaster struct {
	Master
	named []uint64
	drops func(*wire.Edit) bool
}

func (m filteredMaster) ListEdits(ctx context.Context, q *wire.ListEdits) (*wire.Edits, error) {
	q.Named = m.named
	page, err := m.Master.ListEdits(ctx, q)
	if err == nil && page != nil {
		page.Rows = slices.DeleteFunc(page.Rows, func(row *wire.EditRow) bool {
			row.Edits = slices.DeleteFunc(row.Edits, m.drops)
			return len(row.Edits) == 0
		})
	}
	return page, err
}

// ReadNamings is ReadBetween for the Links and Unlinks of some inodes, in whichever directory. The
// masters search all edits of that time for them. The edits of each inode are in order.
func (r *Reader) ReadNamings(ctx context.Context, since, until uint64, inos ...lcfs.Ino) (all List, _ error) {
	for part := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(inos))), maxNamed) {
		m := filteredMaster{Master: r.master, drops: func(e *wire.Edit) bool {
			_, found := slices.BinarySearch(part, lcfs.Ino(e.Ino))
			return !found || e.Kind != uint32(Unlink) && e.Kind != uint32(Link)
		}}
		for _, ino := range part {
			m.named = append(m.named, uint64(ino))
		}
		list, err := NewReader(m, r.ring).ReadBetween(ctx, since, until)
		if err != nil {
			return List{}, err
		}
		list.Edits = append(all.Edits, list.Edits...)
		all = list
	}
	return all, nil
}

// CountEdits counts each machine's edits between two snapshots, from a time on. It has no limit.
func (r *Reader) CountEdits(ctx context.Context, since, until uint64, from time.Time) (map[MachineID]int64, error) {
	counts := map[MachineID]int64{}
	m := filteredMaster{Master: r.master, drops: func(e *wire.Edit) bool {
		if !time.Unix(0, e.Time).Before(from) {
			counts[MachineID(e.Machine)]++
		}
		return true
	}}
	_, err := NewReader(m, r.ring).ReadBetween(ctx, since, until)
	return counts, err
}
