package undo

import (
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// loader tracks which edits the history has. A walk notes what it lacks, and goes on without it.
// loadMissing then reads all of that with few requests, and the walk is repeated.
type loader struct {
	hasAll  bool           // the history has all edits of the volume
	batches [][]edits.Edit // as they were read
	// loaded and missing have inodes, for their own edits and for those of the names in them. The
	// value true includes the edits of all inodes that have got or lost these names, and so on.
	loaded, missing map[lcfs.Ino]bool

	foundDirs   map[inodeAt][]lcfs.Ino // the results of Config.FindDirs
	missingDirs map[inodeAt]bool
	searches    map[lcfs.Ino]*diff.Search // the results of Config.PlanSearch
}

func newLoader() loader {
	return loader{loaded: map[lcfs.Ino]bool{}, missing: map[lcfs.Ino]bool{}, foundDirs: map[inodeAt][]lcfs.Ino{},
		missingDirs: map[inodeAt]bool{}, searches: map[lcfs.Ino]*diff.Search{}}
}

// needEdits reports whether the history has an inode's edits. If not, it notes the lack.
func (l *loader) needEdits(ino lcfs.Ino, deep bool) bool {
	isDeep, has := l.loaded[ino]
	if l.hasAll || ino == 0 || has && (isDeep || !deep) {
		return true
	}
	l.missing[ino] = l.missing[ino] || deep
	return false
}

// needDirs has the next walk know all directories with names of an inode.
func (l *loader) needDirs(of inodeAt) {
	if _, known := l.foundDirs[of]; !known {
		l.missingDirs[of] = true
	}
}

// isVoid reports whether the walk has lacked anything so far.
func (l *loader) isVoid() bool { return len(l.missing)+len(l.missingDirs) > 0 }

func (h *history) listEdits(ino lcfs.Ino) []*edits.Edit {
	h.needEdits(ino, false)
	return h.ofInode[ino]
}

func (h *history) listNameEdits(dir lcfs.Ino) map[string][]*edits.Edit {
	h.needEdits(dir, false)
	return h.inDir[dir]
}

// readEdits reads the edits of some inodes, or else of all.
func (h *history) readEdits(inos []lcfs.Ino) (list edits.List) {
	if h.err == nil {
		list, h.err = h.Edits.Read(h.ctx, h.Moments[base].Number, inos...)
	}
	if lcfs.KindOf(h.err) == lcfs.Limit {
		h.err = lcfs.Errorf("read the edits", lcfs.Limit, "one plan cannot hold so many changes").
			WithRemedy("undo them folder by folder; if one directory has too many, use 'lcfs restore-files'")
	}
	return list
}

func (h *history) loadEdits(inos []lcfs.Ino) edits.List {
	list := h.readEdits(inos)
	h.batches = append(h.batches, list.Edits)
	h.addEdits(list.Edits)
	return list
}

// loadMissing reads what the last walk has lacked, and what the next one would lack.
func (h *history) loadMissing() {
	clear(h.harmed)
	for h.isVoid() && h.err == nil {
		var named []*edits.Edit
		for len(h.missing) > 0 && h.err == nil {
			named = append(named, h.loadMissingEdits()...)
		}
		for _, e := range named {
			h.followAcrossBorder(e)
		}
		h.loadMissingDirs()
	}
}

// loadMissingEdits returns the edits of the names in the directories that are wanted with the value
// true.
func (h *history) loadMissingEdits() (named []*edits.Edit) {
	wanted := h.missing
	h.missing = map[lcfs.Ino]bool{}
	inos := slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(ino lcfs.Ino) bool {
		_, has := h.loaded[ino]
		return has
	})
	if maps.Copy(h.loaded, wanted); len(inos) > 0 {
		h.loadEdits(inos)
	}
	for dir, deep := range wanted {
		for _, list := range h.inDir[dir] {
			for i := 0; deep && i < len(list); i++ {
				h.needEdits(list[i].Ino, list[i].IsDir)
				named = append(named, list[i])
			}
		}
	}
	return named
}

// followAcrossBorder asks for the other end of a move, if that may lie outside the path. The
// masters file the edit of a name under its directory.
func (h *history) followAcrossBorder(e *edits.Edit) {
	hasOtherEnd := slices.ContainsFunc(h.ofInode[e.Ino], func(o *edits.Edit) bool {
		return e.Kind == edits.Unlink && o.Kind == edits.Link && o.Order >= e.Order ||
			e.Kind == edits.Link && o.Kind == edits.Unlink && o.Order == e.Order
	})
	switch {
	case hasOtherEnd:
	case e.Kind == edits.Unlink:
		h.needDirs(inodeAt{h.present, e.Ino})
	case h.isByCulprit(e):
		h.needDirs(inodeAt{h.momentBefore(e), e.Ino})
	}
}

func (h *history) loadMissingDirs() {
	wanted := slices.Collect(maps.Keys(h.missingDirs))
	clear(h.missingDirs)
	h.fetchAll(wanted)
	byMoment := make([][]lcfs.Ino, len(h.Moments))
	for _, of := range wanted {
		if h.foundDirs[of] = nil; h.attrs[of] != nil {
			byMoment[of.moment] = append(byMoment[of.moment], of.ino)
		} else if now := h.attrs[inodeAt{h.present, of.ino}]; now != nil { // no snapshot has its first name
			h.needEdits(now.Parent, false)
		}
	}
	for moment, inos := range byMoment {
		if len(inos) == 0 || h.err != nil {
			continue
		}
		found, err := h.FindDirs(h.ctx, h.Moments[moment].Number, inos)
		h.noteFault(moment, err)
		for ino, dirs := range found {
			h.foundDirs[inodeAt{moment, ino}] = dirs
			for _, dir := range dirs {
				h.needEdits(dir, false)
			}
		}
	}
}

// planSearch finds out where a live directory differs from the base. The result nil means anywhere.
func (h *history) planSearch(dir lcfs.Ino) *diff.Search {
	if _, known := h.searches[dir]; !known && dir != 0 && h.err == nil {
		search, err := h.PlanSearch(h.ctx, h.Moments[base].Number, 0, dir)
		if h.searches[dir] = nil; err == nil {
			h.searches[dir] = &search
		} else if faults[lcfs.KindOf(err)] == "" { // otherwise the walk lists the directories concerned
			h.err = err
		}
	}
	return h.searches[dir]
}

// pinLateEdits reads the edits again, and pins the inodes with further edits of other machines. It
// reports whether the culprit has further edits, too, apart from those of names beside the route.
func (h *history) pinLateEdits(pinned map[lcfs.Ino]*edits.Edit, route []string) (active bool) {
	type change struct {
		ino   lcfs.Ino
		order uint64
	}
	seen := map[change]struct{}{}
	for _, list := range h.batches {
		for _, e := range list {
			seen[change{e.Ino, e.Order}] = struct{}{}
		}
	}
	for _, e := range h.readEdits(slices.Sorted(maps.Keys(h.loaded))).Edits {
		if _, known := seen[change{e.Ino, e.Order}]; !known && h.isByOther(&e) {
			pinned[e.Ino] = new(e)
		} else if !known && (h.hasAll || e.Dir == 0 || h.loaded[e.Dir] || slices.Contains(route, e.Name)) {
			active = true
		}
	}
	return active
}
