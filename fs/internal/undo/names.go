package undo

import (
	"cmp"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

func isAside(name string) bool {
	_, stamp := undoplan.CutStamp(name)
	return stamp != ""
}

// isRename reports whether a Link does more than to set aside the name of another edit. A machine
// that renames a file and then sets it aside leaves only its last Link.
func isRename(link, from *edits.Edit) bool {
	return link.Dir != from.Dir || !undoplan.IsAsideNameOf(link.Name, from.Name)
}

// occupant is an inode that has had a name for some time.
type occupant struct {
	entry
	link   *edits.Edit // nil if the base has the name
	unlink *edits.Edit // nil if the inode still has the name
}

// verdict says which inode should have a name.
type verdict struct {
	occupants []occupant  // the oldest first
	wanted    int         // index of the occupant; -1 if the name should be free, or is untouched
	later     *edits.Edit // another machine has changed the name after the culprit
}

// listOccupants returns the inodes that have had a name. The first of dirs is the live directory,
// or 0; the others are deleted directories for which it stands in.
func (h *history) listOccupants(dirs []lcfs.Ino, name string) (list []occupant) {
	var all []*edits.Edit
	for _, dir := range dirs {
		all = append(all, h.listNameEdits(dir)[name]...)
	}
	slices.SortStableFunc(all, func(a, b *edits.Edit) int { return cmp.Compare(a.Order, b.Order) })
	occupy := func(dir lcfs.Ino, e entry) *occupant {
		if n := len(list); n == 0 || list[n-1].ino != e.ino || list[n-1].unlink != nil {
			list = append(list, occupant{entry: e})
			if h.listDir(base, dir).entries[name] != e {
				list[n].link = h.inferLink(e.ino)
			}
		}
		return &list[len(list)-1]
	}
	for _, e := range all {
		if e.Kind == edits.Link {
			list = append(list, occupant{entry: entry{e.Ino, e.IsDir}, link: e})
		} else {
			occupy(e.Dir, entry{e.Ino, e.IsDir}).unlink = e
		}
	}
	if now, ok := h.listDir(h.present, dirs[0]).entries[name]; ok {
		occupy(dirs[0], now)
	}
	return list
}

// inferLink returns an edit for a new name that has none. Only the creator of a new inode gives
// such names, unless the edit is too young for the list.
func (h *history) inferLink(ino lcfs.Ino) *edits.Edit {
	e := h.inferCreation(ino)
	if h.isByCulprit(e) && !h.isCulpritsOwn(ino) {
		e.Machine = 0
	}
	return e
}

// judgeName finds the culprit's last change of a name, and the occupant from before its changes.
func (h *history) judgeName(dirs []lcfs.Ino, name string) verdict {
	list := h.listOccupants(dirs, name)
	last := len(list) - 1
	for last >= 0 && !h.isTouched(list[last]) {
		last--
	}
	v := verdict{occupants: list, wanted: last}
	if last < 0 {
		return v
	}
	if last < len(list)-1 {
		v.later = cmp.Or(list[len(list)-1].unlink, list[len(list)-1].link)
	} else if h.isRemovedByOther(list[last]) {
		v.later = list[last].unlink
	}
	for v.wanted >= 0 && h.isStray(list[v.wanted]) {
		if v.wanted--; v.wanted >= 0 && h.isRemovedByOther(list[v.wanted]) {
			v.wanted = -1
		}
	}
	return v
}

// isTouched reports whether the culprit has given or taken an occupant's name, or has harmed the
// occupant before another machine got rid of it.
func (h *history) isTouched(o occupant) bool {
	switch {
	case h.isByCulprit(o.link) || h.isByCulprit(o.unlink):
		return true
	case o.unlink == nil:
		return false
	}
	renamed := h.findLast(o.ino, isKind(edits.Link), func(e *edits.Edit) bool {
		return e.Order >= o.unlink.Order && isRename(e, o.unlink)
	})
	if o.isDir {
		return h.hadWantedNames(o.ino) && (renamed == nil || h.hadDamage(o))
	}
	return renamed == nil && h.hadDamage(o)
}

// isRemovedByOther reports whether another machine has removed an occupant. Moving a stray away
// does not count: an interrupted undo does that, too.
func (h *history) isRemovedByOther(o occupant) bool {
	return h.isByOther(o.unlink) && !(h.isStray(o) && h.isAlive(o.ino))
}

// isStray reports whether the culprit has given an occupant its name, and no other machine has
// written to it under that name. A lost write counts only in the culprit's own file.
func (h *history) isStray(o occupant) bool {
	if !h.isByCulprit(o.link) {
		return false
	}
	if o.isDir {
		isLastName := o.unlink == h.findLast(o.ino, isKind(edits.Unlink))
		return !h.isCulpritsOwn(o.ino) || !isLastName || !h.hadWantedNames(o.ino)
	}
	return h.findLast(o.ino, isKind(edits.Content), h.isByOther, func(e *edits.Edit) bool {
		return e.Order > o.link.Order && (o.unlink == nil || e.Order < o.unlink.Order) &&
			(!h.isOverwritten(e) || h.isCulpritsOwn(o.ino))
	}) == nil
}

// isOverwritten reports whether the culprit has written a file between an edit and the next
// snapshot.
func (h *history) isOverwritten(e *edits.Edit) bool {
	return h.findLast(e.Ino, isKind(edits.Content), h.isDamageBefore(e),
		func(later *edits.Edit) bool { return later.Order > e.Order }) != nil
}

// hadWantedNames reports whether a directory is deleted, and the culprit has harmed a file in it
// that is not its own.
func (h *history) hadWantedNames(dir lcfs.Ino) bool {
	if found, known := h.harmed[dir]; known || len(h.listNameEdits(dir)) == 0 || h.isAlive(dir) {
		return found
	}
	h.harmed[dir] = false // two directories may have been inside one another in turn
	h.depth++
	defer func() { h.depth-- }()
	for name := range h.inDir[dir] {
		if h.depth > maxDepth || h.judgeName([]lcfs.Ino{0, dir}, name).wanted >= 0 {
			h.harmed[dir] = true
			break
		}
	}
	return h.harmed[dir]
}

// findLaterRename returns the edit by which another machine has given an occupant its only name,
// after the occupant had lost this one.
func (h *history) findLaterRename(o occupant) *edits.Edit {
	if a := h.readAttr(h.present, o.ino); o.unlink == nil || a != nil && !o.isDir && a.Nlink > 1 {
		return nil
	}
	given := cmp.Or(h.findLast(o.ino, isKind(edits.Link), h.isByCulprit), o.unlink)
	return h.findLast(o.ino, isKind(edits.Link), h.isByOther, func(e *edits.Edit) bool {
		return e.Order > o.unlink.Order && isRename(e, given)
	})
}
