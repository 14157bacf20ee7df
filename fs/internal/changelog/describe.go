package changelog

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// line is an entry with its event.
type line struct {
	Entry
	cause *event
}

func compareLines(a, b line) int {
	return cmp.Or(a.cause.Time.Compare(b.cause.Time), cmp.Compare(a.cause.Order, b.cause.Order))
}

// addLine adds an entry, which the caller may complete until it adds the next one.
func (s *span) addLine(what string, p place, isDir bool, e *event) *Entry {
	entry := Entry{What: what, Path: []byte(s.pathOf(p)), Dir: isDir, Machine: s.machines.Name(e.Machine)}
	if !e.untimed {
		entry.Time = e.Time
	}
	overwrites := func(o *event) bool {
		return o.Order > e.Order && !o.OnlyTimes && (o.Kind == edits.Permissions) == (what == Permissions) &&
			what != diff.Moved
	}
	if e.Kind != edits.Unlink && s.exists(after, e.Ino) && !slices.ContainsFunc(s.ofInode[e.Ino], overwrites) {
		entry.Snapshot = cmp.Or(s.ends[after].Name, Present)
	}
	s.lines = append(s.lines, line{entry, e})
	return &s.lines[len(s.lines)-1].Entry
}

// describeAll adds the entries of the selected bindings.
func (s *span) describeAll(ctx context.Context) error {
	const page = 250 // inodes that even a small cache keeps
	for part := range slices.Chunk(s.selected, page) {
		var inos []lcfs.Ino
		for _, b := range part {
			if s.mayBeUnrecorded(b) {
				inos = append(inos, b.ino)
			}
		}
		for _, m := range s.moments { // describeUnrecorded would fetch them one by one
			if _, err := diff.ReadAttrs(ctx, m, inos...); err != nil {
				return err
			}
		}
		for _, b := range part {
			if err := s.describe(ctx, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// describe adds the entries of a binding.
func (s *span) describe(ctx context.Context, b *binding) error {
	from, err := s.locateOtherHalf(ctx, b.link)
	if err != nil {
		return err
	}
	to, err := s.locateOtherHalf(ctx, b.unlink)
	if err != nil {
		return err
	}
	s.describeLink(b, from)
	s.describeEdits(b)
	s.describeUnlink(b, to)
	if s.mayBeUnrecorded(b) {
		return s.describeUnrecorded(ctx, b)
	}
	return nil
}

// describeLink adds the entry for the beginning of a binding. from is the other half of a rename.
func (s *span) describeLink(b *binding, from *event) {
	what := diff.Added
	switch {
	case b.link == nil:
		return
	case b.replaces() && b.prev.ino != b.ino:
		what = diff.Changed
	case from != nil:
		what = diff.Moved
	}
	if entry := s.addLine(what, b.place, b.isDir, b.link); from != nil {
		entry.From = []byte(s.pathOf(from.place()))
	}
}

// describeUnlink adds the entry for the end of a binding, unless the entry of a Link covers it. to
// is the other half of a rename.
func (s *span) describeUnlink(b *binding, to *event) {
	switch {
	case b.unlink == nil || b.next.replaces() && b.next.isSelected:
	case to == nil:
		if entry := s.addLine(diff.Removed, b.place, b.isDir, b.unlink); b.link == nil {
			entry.LastIn = s.ends[before].Name
		}
	case !slices.ContainsFunc(s.bindings[to.place()], func(o *binding) bool { return o.link == to && o.isSelected }):
		s.addLine(diff.Moved, to.place(), b.isDir, to).From = []byte(s.pathOf(b.place))
	}
}

// describeEdits adds the entries for the changes of an inode under one name. Changes under a name
// that the masters have dropped count for the next name, or else for the last one.
func (s *span) describeEdits(b *binding) {
	first, end := uint64(0), uint64(math.MaxUint64)
	if b.link != nil {
		first = cmp.Or(s.findOtherHalf(b.link), b.link).Order
	}
	if b.unlink != nil && (s.exists(after, b.ino) || s.findOtherHalf(b.unlink) != nil) {
		end = b.unlink.Order
	}
	for i, e := range s.ofInode[b.ino] {
		if e.Order < first || e.Order >= end || isCompletedByTouch(e, s.ofInode[b.ino][i+1:], end) {
			continue
		}
		if e.Kind == edits.Permissions {
			s.addLine(Permissions, b.place, b.isDir, e)
		} else {
			s.addLine(diff.Changed, b.place, b.isDir, e)
		}
	}
}

// isCompletedByTouch reports whether the next change after a write is a touch by the same machine,
// before the order end. The two then count as one change, as that of 'cp -p' does.
func isCompletedByTouch(e *event, later []*event, end uint64) bool {
	i := slices.IndexFunc(later, func(o *event) bool { return o.Kind == edits.Content })
	return e.Kind == edits.Content && i >= 0 && later[i].OnlyTimes && later[i].Machine == e.Machine &&
		later[i].Order < end
}

// mayBeUnrecorded reports whether a binding's inode has a new ctime that no edit explains.
func (s *span) mayBeUnrecorded(b *binding) bool {
	return b.unlink == nil && len(s.ofInode[b.ino]) == 0 && s.exists(before, b.ino) && s.exists(after, b.ino) &&
		s.times[before][b.ino].ctime != s.times[after][b.ino].ctime &&
		(!s.recorded || b.link == nil || b.link.Order == 0)
}

// describeUnrecorded adds an entry if an inode without edits differs between the ends of the span.
func (s *span) describeUnrecorded(ctx context.Context, b *binding) error {
	changed, err := diff.HasChanged(ctx, s.moments[before], s.moments[after], s.sameBytes, b.ino)
	if isAbsent(err) { // it was removed a moment ago
		return nil
	} else if err != nil || !changed {
		return err
	}
	if flux, err := s.isInFlux(ctx, b.ino); flux || err != nil {
		return err
	}
	at := clampTime(s.times[after][b.ino].ctime, s.ends[before].Taken, s.ends[after].Taken)
	s.addLine(diff.Changed, b.place, b.isDir, &event{Edit: edits.Edit{Ino: b.ino, Time: at}})
	return nil
}

// describeOldest adds the entry for a file of which no earlier state is known.
func (s *span) describeOldest(ctx context.Context, p place, f file) error {
	if f.ino == 0 {
		return nil
	}
	if s.found = true; f.isDir {
		s.log.Dir = true
		return nil
	}
	if err := s.loadTimes(ctx, []lcfs.Ino{f.ino}); err != nil {
		return err
	}
	at := time.Unix(0, s.times[after][f.ino].mtime)
	s.addLine(Existed, p, false, &event{Edit: edits.Edit{Ino: f.ino, Time: at}})
	return nil
}

// describeLacking adds an entry for a directory whose content a snapshot lacks, once for each log.
func (s *span) describeLacking(dir lcfs.Ino) {
	if !s.lacking[dir] {
		s.lacking[dir] = true
		s.addLine(diff.Unknown, place{dir: dir}, true, &event{untimed: true})
	}
}
