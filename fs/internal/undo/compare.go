package undo

import (
	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// findReference returns the snapshot that must have the same version of an inode as a later moment.
// last is the edit that has made this version, or nil. ok is false if no snapshot lies in between.
func (h *history) findReference(last *edits.Edit, later inodeAt) (first inodeAt, ok bool) {
	if first.ino = later.ino; last != nil {
		first.moment = h.momentBefore(last) + 1
	}
	if first.moment < later.moment && h.readAttr(first.moment, first.ino) == nil { // it is younger
		first.moment = later.moment - 1
	}
	return first, first.moment < later.moment && h.readAttr(first.moment, first.ino) != nil
}

// findUnrecordedChange compares an inode's content or permissions with their reference.
func (h *history) findUnrecordedChange(kind edits.Kind, last *edits.Edit, later inodeAt) (first inodeAt, differs bool) {
	if h.isVoid() { // the edits may be missing yet
		return first, false
	}
	first, ok := h.findReference(last, later)
	switch is := h.readAttr(later.moment, later.ino); {
	case !ok || is == nil || h.attrs[first].V == is.V:
		return first, false
	case kind == edits.Content:
		return first, !is.IsDir() && !h.haveSameContent(first, later)
	}
	return first, !h.haveSamePermissions(first, later)
}

// fetchChangedEntries reads the inodes in a directory that the plan will compare or judge.
func (p *planner) fetchChangedEntries(f *folder) {
	var needed, younger []inodeAt
	for name, e := range f.entries {
		if !p.mayHaveChanged(place{f, name}) {
			continue
		}
		needed = append(needed, inodeAt{base, e.ino}, inodeAt{p.present, e.ino})
		for _, last := range p.listEdits(e.ino) {
			if last.Dir == 0 && p.isByOther(last) {
				needed = append(needed, inodeAt{p.momentBefore(last) + 1, e.ino})
			}
		}
	}
	p.fetchAll(needed)
	for _, of := range needed {
		if of.moment == base && p.attrs[of] == nil {
			younger = append(younger, inodeAt{p.present - 1, of.ino})
		}
	}
	p.fetchAll(younger)
}

// mayHaveChanged reports whether a name or its inode may differ from the base.
func (p *planner) mayHaveChanged(at place) bool {
	now, search := at.entry(), p.findSearch(at)
	return search == nil || search.MayDiffer(now.ino) || p.listDir(base, at.in.inos[0]).entries[at.name] != now
}

// compareInode lists a live inode whose content or permissions have changed without an edit.
func (p *planner) compareInode(at place, e entry) {
	for _, part := range []struct {
		kind edits.Kind
		name string
	}{{edits.Content, "content has"}, {edits.Permissions, "mode or owner has"}} {
		last := p.findLast(e.ino, isKind(part.kind))
		if p.isByCulprit(last) || p.restored[e.ino] || part.kind == edits.Content && p.findLast(e.ino, isKind(touch),
			func(t *edits.Edit) bool { return last == nil || p.momentBefore(t) > p.momentBefore(last) }) != nil {
			continue
		}
		if last != nil && last.Machine == 0 {
			p.addConflict(at, e.isDir, last)
		} else if first, differs := p.findUnrecordedChange(part.kind, last, inodeAt{p.present, e.ino}); differs {
			p.addUnexplained(at, e, "its "+part.name+" changed", first.moment)
		}
	}
	if fault := p.faulty[inodeAt{p.present, e.ino}]; fault != "" && !e.isDir && !p.restored[e.ino] {
		p.addItem(undoplan.Unknown, at, false).Reason = fault
	}
}

// compareName lists a name that has lost or got an inode without an edit.
func (p *planner) compareName(at place, occupants []occupant) {
	now := p.listDir(p.present, at.in.inos[0]).entries[at.name]
	for _, dir := range at.in.inos {
		if was := p.listDir(base, dir).entries[at.name]; was.ino != 0 && was != now && !hasLeft(occupants, was.ino) {
			p.addUnexplained(at, was, "it was removed or replaced", base)
			return
		}
	}
	if now.ino == 0 || len(occupants) == 0 {
		return
	}
	link := occupants[len(occupants)-1].link
	if link != nil && link.Order == 0 && (link.Machine == 0 || !p.isNew(now.ino)) {
		p.addUnexplained(at, now, "it has got this name", base)
	}
}

func hasLeft(occupants []occupant, ino lcfs.Ino) bool {
	for _, o := range occupants {
		if o.ino == ino && o.unlink != nil {
			return true
		}
	}
	return false
}

// addUnexplained lists a difference from a snapshot, unless it has arisen during the planning.
func (p *planner) addUnexplained(at place, e entry, what string, moment int) {
	if p.pinned[e.ino] == nil {
		item := p.addItem(undoplan.Stays, at, e.isDir)
		item.Reason, item.Snapshot = what+", and no machine is recorded for that", p.Moments[moment].Name
		p.hasDoubts = true
	}
}
