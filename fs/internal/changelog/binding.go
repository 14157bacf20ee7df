package changelog

import (
	"context"
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// maxNamings is the number of an inode's Links and Unlinks among which renames are searched.
const maxNamings = 1000

// event is an edit, or a change that is inferred from the ends of a span. The latter has Order 0.
type event struct {
	edits.Edit
	untimed bool // Time is only the latest possible time
}

func (e *event) place() place { return place{e.Dir, e.Name} }

// binding is the time during which a name stands for one inode.
type binding struct {
	place
	file
	link, unlink *event   // nil: beyond the span
	prev, next   *binding // of the same name
	isSelected   bool
}

// replaces reports whether one machine has put this file in the place of the previous one.
func (b *binding) replaces() bool {
	return b != nil && b.prev != nil && !b.isDir && !b.prev.isDir && b.prev.unlink.Machine == b.link.Machine
}

// listFiles returns the files that had a name during the span, given those at its ends.
func (s *span) listFiles(p place, ends [2]file) []file {
	files := []file{ends[after], ends[before]}
	for _, e := range s.ofName[p.dir][p.name] {
		files = append(files, file{e.Ino, e.IsDir})
	}
	return slices.DeleteFunc(slices.Compact(files), func(f file) bool { return f.ino == 0 })
}

// bindNames finds the bindings of some names in a directory whose edits are loaded.
func (s *span) bindNames(ctx context.Context, dir lcfs.Ino, names map[string][2]file) error {
	if len(s.bindings)+len(names) > maxChanges {
		return errTooMany
	}
	var inos []lcfs.Ino
	for name, ends := range names {
		for _, f := range s.listFiles(place{dir, name}, ends) {
			inos = append(inos, f.ino)
		}
	}
	slices.Sort(inos)
	inos = slices.Compact(inos)
	if err := s.loadTimes(ctx, inos); err != nil {
		return err
	}
	if err := s.loadEdits(ctx, inos...); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if p := (place{dir, name}); s.bindings[p] == nil {
			if err := s.bindName(ctx, p, names[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// bindName replays the edits of a name, and infers the events that are missing between them.
func (s *span) bindName(ctx context.Context, p place, ends [2]file) error {
	if ends[before].ino != 0 {
		s.addBinding(p, ends[before], nil)
	}
	for _, e := range s.ofName[p.dir][p.name] {
		f, was := file{e.Ino, e.IsDir}, file{}
		if e.Kind == edits.Unlink {
			was = f
		}
		if err := s.inferEvents(ctx, p, was, e.Time); err != nil {
			return err
		}
		if e.Kind == edits.Unlink {
			s.lastBinding(p).unlink = e
		} else {
			s.addBinding(p, f, e)
		}
	}
	// Only a private file takes a free name without an edit.
	isPrivate := !s.exists(before, ends[after].ino) &&
		!slices.ContainsFunc(s.bindings[p], func(b *binding) bool { return b.file == ends[after] })
	if f := s.boundFile(p); f != ends[after] && (f.ino != 0 || !isPrivate) {
		if flux, err := s.isInFlux(ctx, p.dir); flux || err != nil {
			return err
		}
	}
	return s.inferEvents(ctx, p, ends[after], s.ends[after].Taken)
}

func (s *span) lastBinding(p place) *binding {
	if all := s.bindings[p]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// boundFile returns the file that has a name after the events so far.
func (s *span) boundFile(p place) file {
	if b := s.lastBinding(p); b != nil && b.unlink == nil {
		return b.file
	}
	return file{}
}

func (s *span) addBinding(p place, f file, link *event) *binding {
	b := &binding{place: p, file: f, link: link, prev: s.lastBinding(p)}
	if b.prev != nil {
		b.prev.next = b
	}
	s.bindings[p] = append(s.bindings[p], b)
	return b
}

// inferEvents adds the events without which a name would not stand for f at the time latest.
func (s *span) inferEvents(ctx context.Context, p place, f file, latest time.Time) (err error) {
	infer := func(kind edits.Kind, ino lcfs.Ino) *event {
		e := &event{edits.Edit{Kind: kind, Time: latest, Ino: ino, Dir: p.dir, Name: p.name}, true}
		if s.exists(before, ino) { // it may be half of a rename
			s.namings[ino] = append(s.namings[ino], e)
		}
		return e
	}
	old := s.boundFile(p)
	if old == f {
		return nil
	}
	if old.ino != 0 {
		s.lastBinding(p).unlink = infer(edits.Unlink, old.ino)
	}
	if f.ino == 0 {
		return nil
	}
	b := s.addBinding(p, f, infer(edits.Link, f.ino))
	if s.recorded && old.ino == 0 && !s.exists(before, f.ino) {
		b.link.Machine, err = s.Edits.FindCreator(ctx, f.ino)
	}
	s.estimateLinkTime(b)
	return err
}

// estimateLinkTime gives an inferred Link the best time that is known. The Link of a new file also
// stands for its creator's writes.
func (s *span) estimateLinkTime(b *binding) {
	earliest, latest := s.ends[before].Taken, b.link.Time
	if b.prev != nil && !b.prev.unlink.untimed {
		earliest = b.prev.unlink.Time
	}
	later := s.ofInode[b.ino]
	if len(later) > 0 && later[0].Time.Before(latest) {
		latest = later[0].Time
	}
	times, ok := s.times[after][b.ino]
	switch {
	case !ok && b.replaces() && !b.prev.unlink.untimed:
		b.link.Time, b.link.untimed = earliest, false
	case !ok:
		b.link.Time = latest
	case !s.exists(before, b.ino) && (b.isDir || len(later) > 0 || len(s.namings[b.ino]) > 0):
		b.link.Time, b.link.untimed = clampTime(times.btime, earliest, latest), false
	default:
		b.link.Time, b.link.untimed = clampTime(times.ctime, earliest, latest), false
	}
	if b.prev != nil && b.prev.unlink.untimed {
		b.prev.unlink.Time = b.link.Time
	}
}

// clampTime keeps a time from a machine's own clock between two times of the masters.
func clampTime(nanos int64, earliest, latest time.Time) time.Time {
	return time.Unix(0, max(earliest.UnixNano(), min(nanos, latest.UnixNano())))
}

// findOtherHalf returns the event that makes a rename together with e, or nil. The two may be of
// different commits, because the masters drop the names in between.
func (s *span) findOtherHalf(e *event) *event {
	if other := s.findNearestOpposite(e); s.findNearestOpposite(other) == e {
		return other
	}
	return nil
}

func (s *span) findNearestOpposite(e *event) (nearest *event) {
	if e == nil || len(s.namings[e.Ino]) > maxNamings {
		return nil
	}
	distance := func(o *event) uint64 { return max(o.Order, e.Order) - min(o.Order, e.Order) }
	for _, o := range s.namings[e.Ino] {
		if o.Kind != e.Kind && o.Machine == e.Machine && (nearest == nil || distance(o) < distance(nearest)) {
			nearest = o
		}
	}
	return nearest
}
