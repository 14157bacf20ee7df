package undo

import (
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/pkg/lcfs"
)

// listMovedPath lists a name on the way to Path whose file or directory another machine has taken
// elsewhere. The walk does not follow it. If the name is in use again, only earlier damage counts.
func (p *planner) listMovedPath(at place) {
	for _, o := range p.listOccupants(at.in.inos, at.name) {
		if p.isByCulprit(o.link) || !p.isByOther(o.unlink) || o.entry == at.entry() || !p.isAlive(o.ino) ||
			!o.isDir && !p.isSpoiled(o.ino) || p.isTouched(o) {
			continue
		}
		if (at.entry().ino == 0 || p.hadDamage(o)) && (o.isDir || !isListed(p.items, at)) {
			p.found = true
			p.addConflict(at, o.isDir, o.unlink).Reason = p.Machines.Name(o.unlink.Machine) +
				" has moved it away; run undo for its new path"
		}
	}
}

// listReplacedFile lists the new file that another machine has put in the place of a damaged one,
// which it has renamed. Editors keep their backups that way, so the new file may have the damage.
func (p *planner) listReplacedFile(at place, list []occupant) {
	now := list[len(list)-1]
	if len(list) < 2 || now.isDir || now.entry != at.entry() || !p.isByOther(now.link) || !p.isNew(now.ino) {
		return
	}
	for _, o := range slices.Backward(list[:len(list)-1]) {
		if o.isDir || o.ino == now.ino || !p.isByOther(o.unlink) || p.isTouched(o) || p.staysFreeAfter(o.unlink) {
			return
		}
		if harm := p.findLast(o.ino, isKind(edits.Content), p.isDamageBefore(o.unlink)); harm != nil {
			old, saved := p.findGoodVersion(edits.Content, harm)
			if !saved {
				p.addConflict(at, false, o.unlink)
			} else if !p.hasContentOf(now.ino, old) {
				p.addConflict(at, false, o.unlink).Snapshot = p.Moments[old.moment].Name
			}
			return
		}
	}
}

// listReplacedDirs lists the new directories that other machines have put in the place of damaged
// ones. They may be copies, as after 'lcfs project create'.
func (p *planner) listReplacedDirs() {
	for at, old := range p.replacedDirs {
		if f := p.folders[old.ino]; f != nil && f.hasItems && p.hadDamage(old) {
			p.addConflict(at, true, old.unlink)
		}
	}
}

// isDamageBefore tests for an edit of the culprit before a move. A later edit counts up to the next
// snapshot, because it may have replaced an earlier one.
func (h *history) isDamageBefore(move *edits.Edit) func(*edits.Edit) bool {
	return func(e *edits.Edit) bool { return h.isByCulprit(e) && h.momentBefore(e) <= h.momentBefore(move) }
}

// hadDamage reports whether the culprit may have changed an occupant, or anything below it, before
// it lost its name.
func (h *history) hadDamage(o occupant) bool {
	isDamage := h.isDamageBefore(o.unlink)
	if !o.isDir {
		return h.findLast(o.ino, isKind(edits.Content), isDamage) != nil
	}
	var search *diff.Search
	if h.isAlive(o.ino) {
		search = h.planSearch(o.ino)
	}
	next := h.momentBefore(o.unlink) + 1
	isOfInode := func(e *edits.Edit) bool { return e.Dir == 0 }
	seen := map[lcfs.Ino]bool{}
	for queue := []entry{o.entry}; len(queue) > 0; queue = queue[1:] {
		e := queue[0]
		if seen[e.ino] {
			continue
		}
		seen[e.ino] = true
		if h.findLast(e.ino, isOfInode, isDamage) != nil || h.isCulpritsOwn(e.ino) && h.readAttr(next, e.ino) != nil {
			return true
		} else if !e.isDir {
			continue
		}
		h.needEdits(e.ino, true)
		for _, named := range h.inDir[e.ino] {
			for _, edit := range named {
				if queue = append(queue, entry{edit.Ino, edit.IsDir}); isDamage(edit) {
					return true
				}
			}
		}
		now := h.listDir(h.present, e.ino)
		if now.fault != "" {
			return true
		}
		for _, below := range now.entries {
			if search == nil || search.MayDiffer(below.ino) || below.isDir && search.MustVisit(below.ino) {
				queue = append(queue, below)
			}
		}
	}
	return false
}
