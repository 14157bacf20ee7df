package undo

import (
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// copyKey identifies the names that share one copy: they want the same inode, with the same source.
type copyKey struct {
	source inodeAt
	wanted lcfs.Ino
}

// linkedFile has the names of a file that lie within the path.
type linkedFile struct {
	names  []occupant
	copy   place // the first name that gets a copy, if any
	source int   // the moment of that copy
}

// hasGoodName reports whether a live inode has a name that the culprit has not given it, and that
// is not set aside.
func (p *planner) hasGoodName(ino lcfs.Ino) bool {
	if _, known := p.goodNames[ino]; !known {
		p.loadNames(ino)
		p.goodNames[ino] = slices.ContainsFunc(p.names[ino], func(at place) bool {
			if at.entry().ino != ino || slices.ContainsFunc(at.listNamesUpward(), isAside) {
				return false
			}
			list := p.listOccupants(at.in.inos, at.name)
			return p.settled[at] || len(list) > 0 && !p.isStray(list[len(list)-1])
		})
	}
	return p.goodNames[ino]
}

func (p *planner) isIntact(ino lcfs.Ino) bool {
	return p.isAlive(ino) && p.findLast(ino, isKind(edits.Content), p.isByCulprit) == nil
}

// linkBack restores a deleted name of a file that has another name and good content.
func (p *planner) linkBack(at place, o occupant) bool {
	if !p.isIntact(o.ino) || !p.loadNames(o.ino) {
		return false
	}
	p.vacateName(at)
	p.early = append(p.early, undoplan.Step{Action: undoplan.Link, From: p.describeFile(p.places[o.ino]),
		To: p.describeFile(at), Aside: undoplan.Path(p.reserveAside(at).name)})
	at.in.entries[at.name] = o.entry
	p.settleName(at)
	p.addItem(undoplan.ComesBack, at, false)
	p.planPermissions(at, o.entry)
	return true
}

// splitsLink reports whether the copy under a name should be the same file as another name.
func (p *planner) splitsLink(at place, s source, wanted lcfs.Ino) bool {
	if first, ok := p.copies[copyKey{s.inodeAt, wanted}]; ok {
		return first.Ino != uint64(at.entry().ino)
	}
	return p.readAttr(s.moment, s.ino).Nlink > 1 && p.isIntact(wanted) && p.loadNames(wanted)
}

// countLinks counts a name for the files with several names that have or had it.
func (p *planner) countLinks(occupants []occupant) {
	for _, o := range occupants {
		isLinked := func(moment int) bool { a := p.attrs[inodeAt{moment, o.ino}]; return a != nil && a.Nlink > 1 }
		if p.hasAll || o.isDir || !isLinked(base) && !isLinked(p.present) {
			continue
		}
		if p.linked[o.ino] == nil {
			p.linked[o.ino] = &linkedFile{}
		}
		p.linked[o.ino].names = append(p.linked[o.ino].names, o)
	}
}

func (p *planner) watchLinks(at place, s source, wanted lcfs.Ino) {
	if file := p.linked[wanted]; file != nil && file.copy.in == nil {
		if file.copy = at; s.ino == wanted {
			file.source = s.moment
		}
	}
}

// listSplitLinks lists the copies whose files have or had further names outside the path.
func (p *planner) listSplitLinks() {
	for ino, file := range p.linked {
		hasMore := func(moment int) bool {
			a, names := p.attrs[inodeAt{moment, ino}], 0
			for _, o := range file.names {
				if (o.link == nil || p.momentBefore(o.link) < moment) &&
					(o.unlink == nil || p.momentBefore(o.unlink) >= moment) {
					names++
				}
			}
			return a != nil && int(a.Nlink) > names
		}
		if file.copy.in != nil && (hasMore(base) && hasMore(file.source) || hasMore(p.present)) {
			p.addConflict(file.copy, false, nil).Reason = "its hard links outside the path do not get the copy"
		}
	}
}
