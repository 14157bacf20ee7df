package quota

import (
	"context"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
)

// growth counts the bytes that ended claims took for one file. The first settled of them are known
// to be committed, or lost. At most the others are uncommitted growth.
type growth struct{ total, settled int64 }

// mark is the growth of a file at one moment.
type mark struct {
	ino lcfs.Ino
	of  *growth
	growth
}

// wrote records the bytes of an ended claim. mu is held.
func (r *room) wrote(ino lcfs.Ino, n int64) {
	if r.written[ino] == nil {
		r.written[ino] = &growth{}
	}
	r.written[ino].total += n
}

// marks returns the present growth of all files, and whether inherited data may be uncommitted.
func (rs *Rooms) marks(r *room) (list []mark, inherited bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for ino, g := range r.written {
		list = append(list, mark{ino, g, *g})
	}
	return list, rs.inherited
}

// settle records that the files have settled as far as the marks say.
func (rs *Rooms) settle(r *room, marks []mark) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, m := range marks {
		if m.of.settled = max(m.of.settled, m.settled); m.of.settled == m.of.total && r.written[m.ino] == m.of {
			delete(r.written, m.ino)
		}
	}
}

// uncommitted returns an upper bound for the growth in the dirty data of a project.
func (rs *Rooms) uncommitted(r *room) (bytes int64) {
	marks, inherited := rs.marks(r)
	if inherited {
		bytes, _, _ = rs.data.Memory()
	}
	for i := range marks {
		m := &marks[i]
		dirty := min(m.total-m.settled, rs.data.PendingBytes(m.ino))
		bytes, m.settled = bytes+dirty, m.total-dirty
	}
	rs.settle(r, marks)
	return bytes
}

// flush commits the growth in the dirty data of a project.
func (rs *Rooms) flush(ctx context.Context, r *room) error {
	marks, inherited := rs.marks(r)
	if !inherited && len(marks) == 0 {
		return nil
	}
	var files []lcfs.Ino // none: all
	for i := range marks {
		if marks[i].settled = marks[i].total; !inherited {
			files = append(files, marks[i].ino)
		}
	}
	if err := rs.data.WriteOut(ctx, files...); err != nil {
		return err
	}
	rs.settle(r, marks)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.inherited = false
	return nil
}

// WrittenFiles returns the files that may have uncommitted growth, in any project.
func (rs *Rooms) WrittenFiles() (files []lcfs.Ino) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.of {
		files = slices.AppendSeq(files, maps.Keys(r.written))
	}
	return files
}
