package undo

import (
	"cmp"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// stray is an inode under a name that the culprit has given it.
type stray struct {
	entry
	at      place
	step    int  // if vacateName has set it aside: the index in early
	isAside bool // an earlier run has set it aside
}

// isUnclaimed reports whether a stray has not moved back.
func (s stray) isUnclaimed() bool { return s.ino != 0 && s.at.entry() == s.entry }

// findStray returns the name from which a live inode may move back.
func (p *planner) findStray(ino lcfs.Ino) (place, bool) {
	if _, pinned := p.pinned[ino]; pinned || !p.isAlive(ino) || p.folders[ino] != nil && p.folders[ino].entered {
		return place{}, false
	}
	for p.loadNames(ino); p.rejected[ino] < len(p.names[ino]); p.rejected[ino]++ {
		at := p.names[ino][p.rejected[ino]]
		if p.settled[at] || at.entry().ino != ino {
			continue
		}
		v := p.judgeName(at.in.inos, at.name)
		if isAside(at.name) ||
			p.isStray(v.occupants[len(v.occupants)-1]) && (v.wanted < 0 || v.occupants[v.wanted].ino != ino) {
			return at, true
		}
	}
	return place{}, false
}

// findObstacle reports whether a name must stay as it is, and the edit that is the reason, if any.
func (p *planner) findObstacle(at place, v verdict) (later *edits.Edit, blocked bool) {
	if later = cmp.Or(v.later, p.findLaterRename(v.occupants[v.wanted])); later != nil {
		return later, true
	}
	later, blocked = p.pinned[at.entry().ino]
	return later, blocked
}

// addMove renames an entry before all later steps.
func (p *planner) addMove(from, to place) {
	p.early = append(p.early, undoplan.Step{Action: undoplan.Move, From: p.describeFile(from), To: p.describeFile(to)})
	p.moveEntry(from, to)
}

// vacateName sets the occupant of a name aside, from where its old name may still claim it.
func (p *planner) vacateName(at place) {
	if e := at.entry(); e.ino != 0 {
		aside := p.reserveAside(at)
		p.origins[aside] = at
		p.strays = append(p.strays, stray{entry: e, at: aside, step: len(p.early)})
		p.addMove(at, aside)
	}
}

// moveBack gives a stray its old name.
func (p *planner) moveBack(from, to place) {
	shown, vacated := p.origins[from]
	if !vacated {
		shown = from
	}
	p.addItem(undoplan.MovesBack, to, from.entry().isDir).From = shown.path()
	p.arrivals[to] = stray{entry: from.entry(), at: shown}
	p.vacateName(to)
	p.addMove(from, to)
	p.settleName(to)
}

// isJunk reports whether a stray that is no directory can go without harm to the work of others.
func (p *planner) isJunk(ino lcfs.Ino) bool {
	a := p.readAttr(p.present, ino)
	if _, pinned := p.pinned[ino]; pinned || a == nil {
		return false
	}
	written := p.findLast(ino, isKind(edits.Content))
	switch {
	case p.isCulpritsOwn(ino) && p.findLast(ino, isKind(edits.Content), p.isByOther) == nil:
		return true
	case p.isByCulprit(written):
		old, saved := p.findGoodVersion(edits.Content, written)
		damage := p.findLast(ino, isKind(edits.Content), p.isByCulprit, isWrite)
		return p.restored[ino] || damage != nil && saved && len(p.listLaterWork(edits.Content, old)) == 0
	}
	// a further hard link
	return a.Nlink > 1 && (p.findLast(ino, isKind(edits.Unlink)) == nil || p.named[ino] || p.hasGoodName(ino))
}

// judgeStrays decides about the strays that no name has claimed.
func (p *planner) judgeStrays() {
	for i := 0; i < len(p.strays); i++ { // the list grows
		if s := p.strays[i]; s.isDir && !s.isAside && s.isUnclaimed() {
			p.enterDir(p.loadFolder(s.ino, s.at), nil)
		}
	}
	strays := slices.DeleteFunc(p.strays, func(s stray) bool { return !s.isUnclaimed() })
	junk := map[place]bool{}
	for _, s := range slices.Backward(strays) { // a directory comes after its content
		switch _, pinned := p.pinned[s.ino]; {
		case s.isAside:
		case s.isDir:
			junk[s.at] = !pinned && p.isCulpritsOwn(s.ino) && !p.folders[s.ino].keeps
		default:
			junk[s.at] = p.isJunk(s.ino)
		}
		s.at.in.keeps = s.at.in.keeps || !junk[s.at]
	}
	for _, s := range strays {
		switch origin, vacated := p.origins[s.at]; {
		case s.isAside:
			p.hasAside = true
		case junk[s.at.in.at]: // it goes with its directory
		case vacated && junk[s.at]:
			p.addItem(undoplan.IsSetAside, origin, s.isDir).Aside = s.at.path()
			p.early[s.step].Inside = p.listContent(s.entry)
		case vacated:
			p.pinChain(s.ino, origin)
		case junk[s.at]:
			p.setAside(s)
		default:
			p.keepStray(s)
		}
	}
}

// pinChain pins an inode that must keep its name. The inode that wanted this name must then keep
// its own, and so on; one walk for each would take too long.
func (p *planner) pinChain(ino lcfs.Ino, at place) {
	for {
		if _, pinned := p.pinned[ino]; pinned {
			return
		}
		p.pinned[ino] = nil
		next := p.arrivals[at]
		if p.arrivals[next.at].ino == 0 {
			return
		}
		ino, at = next.ino, next.at
	}
}

func (p *planner) setAside(s stray) {
	aside := p.reserveAside(s.at)
	hasLeft := func(v undoplan.Version) bool { return v.Leaves }
	p.tidying = append(p.tidying, undoplan.Step{Action: undoplan.Move, From: p.describeFile(s.at),
		To: p.describeFile(aside), Inside: slices.DeleteFunc(p.listContent(s.entry), hasLeft)})
	p.addItem(undoplan.IsSetAside, s.at, s.isDir).Aside = aside.path()
}

// listContent returns Step.Inside for junk. It includes the strays that move out of a directory,
// but not their content.
func (p *planner) listContent(junk entry) []undoplan.Version {
	if !junk.isDir {
		return nil
	}
	list := []undoplan.Version{}
	for name, e := range p.listDir(p.present, junk.ino).entries {
		v := p.describeVersion(e.ino)
		if v.Leaves = p.folders[junk.ino].entries[name] != e; !v.Leaves {
			list = append(list, p.listContent(e)...)
		}
		list = append(list, v)
	}
	return list
}

func (p *planner) keepStray(s stray) {
	switch item := p.addConflict(s.at, s.isDir, p.pinned[s.ino]); {
	case item.Machine != "":
	case s.isDir && p.isCulpritsOwn(s.ino):
		item.Reason = "it holds the work of other machines"
	default:
		item.Reason = "its old name is taken, or lies outside the path"
	}
	p.planPermissions(s.at, s.entry)
}
