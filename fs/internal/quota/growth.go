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

// growthMark is the growth of a file at one moment.
type growthMark struct {
	ino lcfs.Ino
	of  *growth
	growth
}

// noteWritten records the bytes of an ended claim. mu is held.
func (r *room) noteWritten(ino lcfs.Ino, n int64) {
	if r.written[ino] == nil {
		r.written[ino] = &growth{}
	}
	r.written[ino].total += n
}

// growthOfFiles returns the present growth of all files, and whether inherited data may be
// uncommitted.
func (rs *Rooms) growthOfFiles(r *room) (list []growthMark, inherited bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for ino, g := range r.written {
		list = append(list, growthMark{ino, g, *g})
	}
	return list, rs.inherited
}

// settleGrowth records that the files have settled as far as the marks say.
func (rs *Rooms) settleGrowth(r *room, marks []growthMark) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, m := range marks {
		if m.of.settled = max(m.of.settled, m.settled); m.of.settled == m.of.total && r.written[m.ino] == m.of {
			delete(r.written, m.ino)
		}
	}
}

// uncommittedBytes returns an upper bound for the growth in the dirty data of a project.
func (rs *Rooms) uncommittedBytes(r *room) (bytes int64) {
	marks, inherited := rs.growthOfFiles(r)
	if inherited {
		bytes, _, _ = rs.data.Memory()
	}
	for i := range marks {
		m := &marks[i]
		dirty := min(m.total-m.settled, rs.data.PendingBytes(m.ino))
		bytes, m.settled = bytes+dirty, m.total-dirty
	}
	rs.settleGrowth(r, marks)
	return bytes
}

// flushProject commits the growth in the dirty data of a project.
func (rs *Rooms) flushProject(ctx context.Context, r *room) error {
	marks, inherited := rs.growthOfFiles(r)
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
	rs.settleGrowth(r, marks)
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
