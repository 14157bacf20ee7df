package changelog

import (
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/pkg/lcfs"
)

// search selects the bindings that belong into the log.
func (s *span) search(ctx context.Context) error {
	s.prefetchPath(ctx)
	places, err := s.resolvePath(ctx)
	if err != nil {
		return err
	}
	oldNames := s.oldNames
	s.oldNames, s.oldFiles = nil, nil
	for i, p := range slices.Concat(places, oldNames) {
		all, err := s.loadBindings(ctx, p)
		if err != nil {
			return err
		}
		if i >= len(places) && len(all) > 0 { // other files may have had an old name earlier
			all = all[len(all)-1:]
		}
		for _, b := range slices.Backward(all) {
			if err := s.follow(ctx, b); err != nil {
				return err
			}
		}
	}
	slices.Reverse(s.selected) // oldest first
	dirs := slices.DeleteFunc(slices.Clone(s.selected), func(b *binding) bool { return !b.isDir })
	if len(dirs) == 0 {
		return nil
	}
	return s.searchTrees(ctx, dirs)
}

// resolvePath returns the names for which the requested path stands. There are several if one of
// its directories has been replaced.
func (s *span) resolvePath(ctx context.Context) ([]place, error) {
	places := []place{{}}
	for i, part := range s.parts {
		var dirs []lcfs.Ino
		for _, p := range places {
			ends, _, err := s.lookUp(ctx, p)
			if err == nil && (ends[before] != ends[after] || ends[after].ino == 0) {
				err = s.loadEdits(ctx, p.dir)
			}
			if err != nil {
				return nil, err
			}
			for _, f := range s.listFiles(p, ends) {
				if f.isDir {
					s.notePath(f.ino, p)
					dirs = append(dirs, f.ino)
				}
			}
		}
		// The directories of the later span may have had other paths in this one.
		dirs = slices.Compact(slices.Sorted(slices.Values(append(dirs, s.parents[i]...))))
		if err := s.loadTimes(ctx, dirs); err != nil {
			return nil, err
		}
		places = nil
		for _, dir := range dirs {
			places = append(places, place{dir, part})
		}
		s.parents[i] = slices.DeleteFunc(dirs, func(dir lcfs.Ino) bool { return !s.exists(before, dir) })
	}
	return places, nil
}

// loadBindings returns the bindings of one name. If an end of the span is unknown, there are none,
// and the file gets its entry Existed.
func (s *span) loadBindings(ctx context.Context, p place) ([]*binding, error) {
	if all, ok := s.bindings[p]; ok {
		return all, nil
	}
	s.bindings[p] = nil
	ends, known, err := s.lookUp(ctx, p)
	if err != nil {
		return nil, err
	}
	if !known {
		return nil, s.describeOldest(ctx, p, ends[after])
	}
	if s.endsNow() && ends[after].isDir { // for a file, the lookup has had that effect
		if err := s.Edits.Flush(ctx); err != nil {
			return nil, err
		}
	}
	if err := s.loadEdits(ctx, p.dir, ends[before].ino, ends[after].ino); err != nil {
		return nil, err
	}
	err = s.bindNames(ctx, p.dir, map[string][2]file{p.name: ends})
	return s.bindings[p], err
}

// selectBinding reports whether b was not selected yet.
func (s *span) selectBinding(b *binding) bool {
	if b.isSelected {
		return false
	}
	b.isSelected, s.selected = true, append(s.selected, b)
	return true
}

// follow selects a binding and its past: the file that it has replaced, and the file's old name.
func (s *span) follow(ctx context.Context, b *binding) error {
	if !s.selectBinding(b) {
		return nil
	}
	s.found = true
	if b.isDir {
		s.log.Dir = true
		s.notePath(b.ino, b.place)
	}
	if !b.next.replaces() {
		if err := s.loadOtherHalf(ctx, b.unlink); err != nil {
			return err
		}
	}
	if b.link == nil {
		s.oldNames, s.oldFiles = append(s.oldNames, b.place), append(s.oldFiles, b.ino)
		return nil
	}
	if err := s.followRename(ctx, b.link); err != nil || !b.replaces() {
		return err
	}
	return s.follow(ctx, b.prev)
}

// followRename follows the old name, if a Link is half of a rename.
func (s *span) followRename(ctx context.Context, link *event) error {
	if err := s.loadOtherHalf(ctx, link); err != nil {
		return err
	}
	unlink, err := s.locateOtherHalf(ctx, link)
	if unlink == nil {
		return err
	}
	all, err := s.loadBindings(ctx, unlink.place())
	if i := slices.IndexFunc(all, func(b *binding) bool { return b.unlink == unlink }); i >= 0 && err == nil {
		return s.follow(ctx, all[i])
	}
	return err
}

// loadOtherHalf loads the events among which findOtherHalf has to search. Without an edit, it finds
// only a rename within one directory.
func (s *span) loadOtherHalf(ctx context.Context, e *event) error {
	switch {
	case !s.lacksOtherHalf(e):
	case e.Order != 0:
		return s.loadOtherHalves(ctx, s.bindings[e.place()])
	case s.exists(before, e.Ino) && s.exists(after, e.Ino):
		names, err := s.list(ctx, e.Dir)
		if err != nil {
			return err
		}
		maps.DeleteFunc(names, func(_ string, ends [2]file) bool {
			return ends[before].ino != e.Ino && ends[after].ino != e.Ino
		})
		return s.bindNames(ctx, e.Dir, names)
	}
	return nil
}

// lacksOtherHalf reports whether an event is not known to be half of a rename in one commit.
func (s *span) lacksOtherHalf(e *event) bool {
	other := s.findOtherHalf(e)
	return e != nil && (other == nil || other.Order != e.Order)
}

// loadOtherHalves loads the other halves of the edits of some bindings. Each request has the
// masters search all edits of the span, so it asks for as many as it can.
func (s *span) loadOtherHalves(ctx context.Context, all []*binding) error {
	var inos []lcfs.Ino
	for _, b := range all {
		for _, e := range []*event{b.link, b.unlink} {
			if e != nil && e.Order != 0 && !s.hasNamings[e.Ino] && s.lacksOtherHalf(e) {
				inos = append(inos, e.Ino)
			}
		}
	}
	return s.loadNamings(ctx, inos...)
}

// locateOtherHalf is findOtherHalf for a rename within the mount. The result's place has a path.
func (s *span) locateOtherHalf(ctx context.Context, e *event) (*event, error) {
	other := s.findOtherHalf(e)
	if other == nil {
		return nil, nil
	}
	if ok, err := s.locate(ctx, other.Dir); !ok {
		return nil, err
	}
	return other, nil
}

// treeSearch is the search below the requested directory.
type treeSearch struct {
	*span
	plan diff.Search
	// Directories are visited first under the names that they have at the end of the span.
	present, past []*binding
}

// searchTrees selects the bindings of all changed names below some directories.
func (s *span) searchTrees(ctx context.Context, dirs []*binding) (err error) {
	t := &treeSearch{span: s, present: dirs}
	if t.plan, err = s.planSearch(ctx, dirs...); err != nil {
		return err
	}
	if isIdle, err := t.isIdle(ctx, dirs[0]); err != nil {
		return err
	} else if isIdle && len(dirs) == 1 {
		t.present = nil
	}
	for seen := map[lcfs.Ino]bool{}; len(t.present)+len(t.past) > 0; {
		var b *binding
		if len(t.present) > 0 {
			b, t.present = t.present[0], t.present[1:]
		} else {
			b, t.past = t.past[0], t.past[1:]
		}
		if !seen[b.ino] {
			seen[b.ino] = true
			s.notePath(b.ino, b.place)
			if err := t.extendPlan(ctx, b); err != nil {
				return err
			}
			if err := t.searchDir(ctx, b.ino); err != nil {
				return err
			}
		}
	}
	s.isBroad = true
	return s.loadOtherHalves(ctx, s.selected)
}

// isIdle reports whether two snapshots have the same tree in a directory, so that it needs no
// listing. A plan may name its own directories although they have not changed.
func (t *treeSearch) isIdle(ctx context.Context, b *binding) (bool, error) {
	inos, isNarrow := t.plan.ListInodes()
	if t.endsNow() || len(inos) > 1 || !isNarrow && t.plan.MustVisit(b.ino) || len(t.ofName[b.ino]) > 0 {
		return false, nil
	}
	var versions [2]uint64
	for end, m := range t.moments {
		attrs, err := diff.ReadAttrs(ctx, m, b.ino)
		if versions[end] = attrs[b.ino].V; err != nil || versions[end] == 0 {
			return false, err
		}
	}
	_, known, err := t.lookUp(ctx, place{b.ino, "any"}) // a snapshot may lack the project
	return known && versions[before] == versions[after], err
}

// planSearch finds the changed inodes below some directories, and loads their edits.
func (s *span) planSearch(ctx context.Context, dirs ...*binding) (diff.Search, error) {
	var below []lcfs.Ino
	for _, b := range dirs {
		below = append(below, b.ino)
	}
	plan, err := s.PlanSearch(ctx, s.ends[before].Number, s.ends[after].Number, below...)
	if err != nil {
		return plan, err
	}
	inos, _ := plan.ListInodes() // if there are none, each directory loads its own
	if len(inos) > maxChanges {
		return plan, errTooMany
	}
	if err := s.loadEdits(ctx, inos...); err != nil {
		return plan, err
	}
	s.prefetchChanges(ctx, plan)
	return plan, nil
}

// extendPlan searches a directory that has only passed through the tree, or has just arrived.
func (t *treeSearch) extendPlan(ctx context.Context, b *binding) error {
	if !b.isSelected || t.plan.MayDiffer(b.ino) || !t.exists(before, b.ino) && !t.exists(after, b.ino) {
		return nil
	}
	further, err := t.planSearch(ctx, b)
	if err == nil {
		t.plan.Add(further)
	}
	return err
}

// searchDir selects the bindings of the changed names in a directory, and queues its directories.
func (t *treeSearch) searchDir(ctx context.Context, dir lcfs.Ino) error {
	if err := t.loadEdits(ctx, dir); err != nil {
		return err
	}
	names, err := t.list(ctx, dir)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(names)) { // this orders the entries of one commit
		f := names[name][after]
		if t.plan.MayDiffer(f.ino) || names[name][before] != f || t.ofName[dir][name] != nil {
			continue
		}
		delete(names, name)
		if !f.isDir {
			continue
		}
		t.notePath(f.ino, place{dir, name})
		if t.plan.MustVisit(f.ino) {
			t.present = append(t.present, &binding{place: place{dir, name}, file: f})
		}
	}
	if err := t.bindNames(ctx, dir, names); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		for _, b := range t.bindings[place{dir, name}] {
			t.selectBinding(b)
			if b.isDir && b.unlink == nil {
				t.present = append(t.present, b)
			} else if b.isDir {
				t.past = append(t.past, b)
			}
		}
	}
	return nil
}
