package metadata

import (
	"maps"
	"slices"
)

// cargoUndo holds the state of a batch and its nodes before the batch got its extents and was sent.
type cargoUndo struct {
	cargo *cargo
	batch batch
	nodes []Node // for batch.touched
}

func newCargoUndo(b *batch, c *cargo) *cargoUndo {
	u := &cargoUndo{cargo: c, batch: *b, nodes: make([]Node, len(b.touched))}
	u.batch.extents = maps.Clone(b.extents)
	for i, n := range b.touched {
		saved := &u.nodes[i]
		saved.Rec, saved.sums, saved.resealed = n.Rec, n.sums, slices.Clone(n.resealed)
		if c.files[n.Rec.Ino] == n {
			saved.windows = n.windows.clone()
		}
	}
	return u
}

// undoCargo takes the extents out of a batch and its nodes, and makes the batch unsent again.
func (b *batch) undoCargo() {
	u, was := b.undo, &b.undo.batch
	b.extents, b.windows, b.size, b.copied = was.extents, was.windows, was.size, was.copied
	b.reservedRows, b.reservedBytes = was.reservedRows, was.reservedBytes
	b.undo, b.chunks, b.versions, b.held, b.sent = nil, nil, nil, nil, 0
	for i, n := range b.touched {
		saved := &u.nodes[i]
		n.Rec, n.resealed = saved.Rec, saved.resealed
		// other nodes keep the new versions of their windows, until the next command replaces them
		if u.cargo.files[n.Rec.Ino] == n {
			n.sums, n.windows = saved.sums, saved.windows
		}
	}
}

func (ws *windows) clone() windows {
	copied := windows{of: make(map[uint32]*window, len(ws.of)), taken: ws.taken, read: ws.read}
	for i, w := range ws.of {
		twin := *w
		twin.rows = newExtentList(slices.Collect(w.rows.all()))
		copied.of[i] = &twin
	}
	return copied
}
