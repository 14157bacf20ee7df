package undo

import (
	"maps"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// listHiddenDamage lists the earlier work of the culprit under a name whose plan needs no care. The
// name's items begin at an index.
func (p *planner) listHiddenDamage(at place, v verdict, first int) {
	planned := len(p.items)
	p.listReplacedFile(at, v.occupants)
	earlier, want := v.occupants, occupant{}
	if v.wanted >= 0 {
		earlier, want = v.occupants[:v.wanted], v.occupants[v.wanted]
		if !want.isDir && p.isAdopted(v.occupants[:v.wanted+1]) {
			p.addConflict(at, false, p.findLast(want.ino, isKind(edits.Content), p.isByOther))
		}
	}
	for i, o := range earlier {
		if o.unlink == nil || !p.isDestroyed(o) || p.isStray(o) {
			continue
		}
		if lost := p.listDestroyed(o, map[lcfs.Ino]bool{}); len(lost) > 0 {
			p.addLosses(at, o.isDir, lost...)
		} else if len(p.items) == planned && !p.isCopyOf(want, o) {
			p.addConflict(at, o.isDir, p.findSuccession(v.occupants[i:]))
		}
	}
	if len(p.items) > planned && isListed(p.items[first:planned], at) {
		p.items = p.items[:planned]
	}
}

func isListed(items []undoplan.Item, at place) bool {
	path := at.path()
	return slices.ContainsFunc(items, func(i undoplan.Item) bool {
		return i.Path == path && (i.Outcome == undoplan.Stays || i.Outcome == undoplan.Lost)
	})
}

// isDestroyed reports whether the culprit has harmed an occupant that is deleted, and gets no copy.
func (p *planner) isDestroyed(o occupant) bool {
	return !p.restored[o.ino] && p.isTouched(o) && !p.isAlive(o.ino)
}

// findSuccession returns the first edit by which another machine has taken or given the name.
func (p *planner) findSuccession(occupants []occupant) *edits.Edit {
	for i, o := range occupants {
		if i > 0 && p.isByOther(o.link) {
			return o.link
		} else if p.isByOther(o.unlink) {
			return o.unlink
		}
	}
	return nil
}

// isCopyOf reports whether two files had the same content before the culprit's changes.
func (p *planner) isCopyOf(later, earlier occupant) bool {
	var versions [2]inodeAt
	for i, o := range []occupant{earlier, later} {
		if o.isDir || o.unlink == nil {
			return false
		}
		var saved bool
		if versions[i], saved = p.findGoodVersion(edits.Content, o.unlink); !saved {
			return false
		}
	}
	return p.haveSameContent(versions[0], versions[1])
}

// listDestroyed returns the versions that the culprit has destroyed in a deleted file or directory,
// and that no snapshot has.
func (p *planner) listDestroyed(o occupant, seen map[lcfs.Ino]bool) (lost []*edits.Edit) {
	if seen[o.ino] || !p.isDestroyed(o) {
		return nil
	}
	if seen[o.ino] = true; o.isDir {
		for _, name := range slices.Sorted(maps.Keys(p.inDir[o.ino])) {
			for _, inner := range p.listOccupants([]lcfs.Ino{0, o.ino}, name) {
				lost = append(lost, p.listDestroyed(inner, seen)...)
			}
		}
		return lost
	}
	harm := p.findLast(o.ino, isKind(edits.Unlink))
	if !p.isByCulprit(harm) {
		if harm = p.findLast(o.ino, isKind(edits.Content), p.isByCulprit, isWrite); harm == nil {
			return nil
		}
	}
	old, saved := p.findGoodVersion(edits.Content, harm)
	lost = slices.DeleteFunc(p.listLaterWork(edits.Content, inodeAt{old.moment, o.ino}),
		func(e *edits.Edit) bool { return e.Order > harm.Order })
	if !saved && len(lost) == 0 && !p.isCulpritsOwn(o.ino) {
		lost = append(lost, p.inferCreation(o.ino))
	}
	return lost
}
