package undo

import (
	"cmp"
	"maps"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// enterDir plans a directory that has its final place. route is the rest of the way to Path; on
// that way, the walk changes only as much as it must to get there.
func (p *planner) enterDir(f *folder, route []string) {
	f.entered = true
	if fault := p.findFault(f); fault != "" {
		p.addItem(undoplan.Unknown, f.at, true).Reason = fault
		f.keeps, p.found = true, true
		return
	}
	if f.onRoute = len(route) > 0; f.onRoute {
		p.planRoute(place{f, route[0]}, route[1:])
		return
	}
	if f.at.in == nil || f.at.in.onRoute {
		f.search = p.planSearch(f.inos[0])
	}
	p.planPermissions(f.at, entry{f.inos[0], true})
	if f.at.in == nil {
		p.compareInode(f.at, entry{f.inos[0], true})
	}
	names := slices.Collect(maps.Keys(f.entries))
	for _, dir := range f.inos {
		p.needEdits(dir, true)
		names = slices.AppendSeq(names, maps.Keys(p.inDir[dir]))
		names = slices.AppendSeq(names, maps.Keys(p.listDir(base, dir).entries))
	}
	slices.Sort(names)
	p.fetchChangedEntries(f)
	for _, name := range slices.Compact(names) {
		p.planName(place{f, name}, nil)
	}
}

// planRoute plans the next name on the way to Path.
func (p *planner) planRoute(at place, rest []string) {
	now := at.entry()
	if p.planName(at, rest); len(rest) == 0 {
		// Once the damaged file is removed, a copy may look like any new file.
		if now.ino != 0 && !now.isDir && p.isNew(now.ino) {
			p.copied = append(p.copied, at.path())
		}
		inos := p.findParked(at)
		if !p.settled[at] || p.isVacated(now.ino) {
			inos = append(inos, now.ino)
		}
		p.planOldNames(at, inos)
	}
	p.listMovedPath(at)
}

// findParked returns the inodes that an earlier run has set aside from Path, and that must move on.
// If that run was the culprit's, the new name may be the only trace of Path.
func (p *planner) findParked(at place) (inos []lcfs.Ino) {
	dir := at.in.inos[0]
	for name, e := range p.listDir(p.present, dir).entries {
		if !undoplan.IsAsideNameOf(name, at.name) || p.listDir(base, dir).entries[name] == e {
			continue
		}
		p.copied = append(p.copied, at.path())
		if p.found = true; !p.isCulpritsOwn(e.ino) && (e.isDir || !p.isSpoiled(e.ino) && !p.isJunk(e.ino)) {
			inos = append(inos, e.ino)
		}
	}
	return inos
}

// planOldNames lets Path name files by the name that the culprit has given them in their directory.
func (p *planner) planOldNames(at place, inos []lcfs.Ino) {
	names := map[string]bool{}
	for _, o := range p.listOccupants(at.in.inos, at.name) { // an earlier run may have moved it back
		name := p.listDir(p.present, at.in.inos[0]).nameOf[o.ino]
		if o.unlink != nil && p.isStray(o) && name != "" && name != at.name {
			if v := p.judgeName(at.in.inos, name); v.wanted >= 0 && v.occupants[v.wanted].ino == o.ino {
				names[name] = true
			}
		}
	}
	for _, ino := range inos {
		old := p.findLast(ino, isKind(edits.Unlink), p.isByCulprit)
		if old != nil && old.Dir == at.in.inos[0] && old.Name != at.name {
			names[old.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		p.planName(place{at.in, name}, nil)
	}
}

func (p *planner) isVacated(ino lcfs.Ino) bool {
	_, vacated := p.origins[p.places[ino]]
	return vacated
}

// findFault returns the reason for which the planner cannot judge a directory, or "".
func (p *planner) findFault(f *folder) string {
	if len(f.at.listNamesUpward()) >= maxDepth {
		return "it lies too deep"
	}
	for _, dir := range f.inos {
		fault := cmp.Or(p.listDir(base, dir).fault, p.listDir(p.present, dir).fault, p.findOmission(dir))
		if fault != "" {
			return fault
		}
	}
	return ""
}

// findOmission returns a fault if a snapshot after the base lacks the project that begins at dir.
func (p *planner) findOmission(dir lcfs.Ino) string {
	fault, known := p.omissions[dir]
	if known {
		return fault
	}
	a := p.readAttr(p.present, dir)
	mayLack := dir == p.Top && a != nil && a.Project() != 0 ||
		p.isProjectTop(inodeAt{base, dir}) || p.isProjectTop(inodeAt{p.present, dir})
	for moment := base + 1; mayLack && moment < p.present && fault == "" && p.err == nil; moment++ {
		if err := p.CheckNames(p.ctx, p.Moments[moment].Number, dir); lcfs.KindOf(err) != lcfs.Stale {
			fault = p.noteFault(moment, err)
		}
	}
	p.omissions[dir] = fault
	return fault
}

func (p *planner) isProjectTop(dir inodeAt) bool {
	a := p.readAttr(dir.moment, dir.ino)
	if a == nil {
		return false
	}
	above := p.readAttr(dir.moment, a.Parent)
	return above == nil || above.Project() != a.Project()
}

// planName plans one name, and all below it.
func (p *planner) planName(at place, route []string) {
	if p.err = cmp.Or(p.err, p.ctx.Err()); p.err != nil {
		return
	}
	v, now := p.judgeName(at.in.inos, at.name), at.entry()
	if len(route) == 0 {
		p.compareName(at, v.occupants)
		p.countLinks(v.occupants)
	}
	if len(v.occupants) == 0 {
		p.found = p.found || len(route) == 0 && p.listDir(base, at.in.inos[0]).entries[at.name].ino != 0
		return
	}
	if len(route) == 0 {
		p.found = true
		defer p.listHiddenDamage(at, v, len(p.items))
	}
	switch {
	case v.occupants[0].link != nil && isAside(at.name):
		p.strays = append(p.strays, stray{at: at, entry: now, isAside: true})
		// A run that replaces a file under a name which its own machine gave leaves no other trace.
		if name, _ := undoplan.CutStamp(at.name); at.in.entries[name].ino != 0 {
			p.copied = append(p.copied, place{at.in, name}.path())
		}
	case v.wanted >= 0 && v.occupants[v.wanted].entry == now:
		p.keepEntry(at, v, route)
	case v.wanted >= 0 && v.occupants[v.wanted].isDir:
		p.restoreDir(at, v, route)
	case len(route) > 0:
		p.keepEntry(at, v, route)
	case v.wanted >= 0:
		p.restoreFile(at, v)
	case now.ino != 0 && v.later != nil:
		p.addConflict(at, now.isDir, v.later)
		fallthrough
	default:
		p.leaveName(at, v, route)
	}
}

// leaveName plans the present occupant of a name that does not get its old inode back.
func (p *planner) leaveName(at place, v verdict, route []string) {
	if len(route) == 0 && p.isStray(v.occupants[len(v.occupants)-1]) {
		p.strays = append(p.strays, stray{at: at, entry: at.entry()})
	} else {
		p.keepEntry(at, v, route)
	}
}

// keepEntry plans the content and the permissions of an inode that keeps its name.
func (p *planner) keepEntry(at place, v verdict, route []string) {
	now := at.entry()
	if now.ino == 0 {
		return
	}
	p.settleName(at)
	if old := v.occupants[0]; now.isDir && old.isDir && old.ino != now.ino && p.isByOther(old.unlink) && v.wanted < 0 {
		p.replacedDirs[at] = old
	}
	changed := len(route) == 0 && p.mayHaveChanged(at)
	switch search := p.findSearch(at); {
	case now.isDir && (len(route) > 0 || search == nil || search.MustVisit(now.ino)):
		p.enterDir(p.loadFolder(now.ino, at), route)
	case !now.isDir && changed:
		p.repairFile(at, v.occupants)
		if !p.restored[now.ino] && p.mayBeCopy(now.ino) {
			p.copied = append(p.copied, at.path())
		}
	}
	if changed {
		p.compareInode(at, now)
	}
}

// mayBeCopy reports whether a file is new, and has an mtime that no write to it can have left. A
// copy keeps the mtime of its source, and may have no other trace: a private inode gets no edits.
func (p *planner) mayBeCopy(ino lcfs.Ino) bool {
	is := p.readAttr(p.present, ino)
	return is != nil && (is.Mtime < is.Btime || is.Mtime > is.Ctime) && p.isNew(ino)
}

// settleName records that a name has its final file.
func (p *planner) settleName(at place) {
	p.settled[at], p.named[at.entry().ino], at.in.keeps = true, true, true
}

// restoreDir gives a name back to a directory.
func (p *planner) restoreDir(at place, v verdict, route []string) {
	want, now := v.occupants[v.wanted], v.occupants[len(v.occupants)-1]
	alive := p.isAlive(want.ino)
	if !alive && at.entry().isDir && p.mayStandIn(at, v) {
		p.standInForDir(p.loadFolder(now.ino, at), v, route)
		return
	}
	from, movable := p.findStray(want.ino)
	later, blocked := p.findObstacle(at, v)
	switch last := p.findLast(want.ino, isKind(edits.Unlink)); {
	case blocked:
		p.addConflict(at, true, later)
		if alive && len(route) == 0 && at.entry().isDir && p.isCulpritsOwn(now.ino) {
			p.settleName(at) // others use it in place of the old one, so it keeps its content
			return
		}
	case movable:
		p.moveBack(from, at)
		p.keepEntry(at, v, route)
		return
	case p.isByOther(last):
		p.addConflict(at, true, last)
	case alive:
		p.addConflict(at, true, nil).Reason = "it has been moved, and cannot move back"
	default:
		p.standInForDir(p.makeDir(at, v), v, route)
		return
	}
	p.leaveName(at, v, route)
}

// mayStandIn reports whether the live directory under a name may get the files of the deleted one.
// Another machine's directory must not show them to more users.
func (p *planner) mayStandIn(at place, v verdict) bool {
	now := v.occupants[len(v.occupants)-1]
	is := p.readAttr(p.present, now.ino)
	switch {
	case is == nil || !p.isNew(now.ino):
		return false
	case p.isCulpritsOwn(now.ino) && p.findLast(now.ino, isKind(edits.Permissions), p.isByOther) == nil:
		return true
	}
	old := p.findDirPermissions(at, v)
	return (p.isByOther(now.link) || p.isCulpritsOwn(now.ino)) && (old.file == nil || p.isAsClosedAs(now.ino, old))
}

// makeDir creates a directory in place of a deleted one.
func (p *planner) makeDir(at place, v verdict) *folder {
	p.vacateName(at)
	step := undoplan.Step{Action: undoplan.MakeDir, To: p.describeFile(at),
		Aside: undoplan.Path(p.reserveAside(at).name)}
	item := p.addItem(undoplan.ComesBack, at, true)
	if old := p.findDirPermissions(at, v); old.file != nil {
		step.Like, step.Closed, item.Snapshot = old.file, old.isClosed(), old.file.Snapshot
		p.dating = append(p.dating, undoplan.Step{Action: undoplan.SetTimes, To: step.To, Like: old.file})
		p.addLostPermissions(at, true, old)
		if p.isProjectTop(old.inodeAt) {
			p.addConflict(at, true, nil).Reason = "it comes back without its project; see 'lcfs project create'"
		}
	} else if made := p.inferCreation(v.occupants[v.wanted].ino); p.isByOther(made) {
		p.addLosses(at, true, made)
	}
	p.early = append(p.early, step)
	return &folder{at: at, inos: []lcfs.Ino{0}, entries: map[string]entry{}, search: at.in.search}
}

// standInForDir restores the content of deleted directories into a new one with their name.
func (p *planner) standInForDir(f *folder, v verdict, route []string) {
	for _, o := range v.occupants {
		if o.isDir && !p.isAlive(o.ino) && p.isTouched(o) && !p.restored[o.ino] {
			f.inos, p.restored[o.ino] = append(f.inos, o.ino), true
		}
	}
	p.settleName(f.at)
	p.planStandInPermissions(f, v)
	p.enterDir(f, route)
}
