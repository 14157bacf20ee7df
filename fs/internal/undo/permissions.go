package undo

import (
	"cmp"
	"maps"
	"slices"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// ownersRights are the permissions that a directory needs while steps fill it.
const ownersRights = 0o700

const accessList = "system.posix_acl_access"

// permissions is the version in a snapshot whose permissions an inode gets.
type permissions struct {
	inodeAt
	file *undoplan.File // nil if no snapshot has a version
	lost []*edits.Edit  // the later changes of other machines, which the culprit has destroyed
}

// isClosed reports whether only the owner gets rights. A lost change may have shut others out.
func (old permissions) isClosed() bool { return len(old.lost) > 0 }

// findOldPermissions returns the permissions that an inode should have, as of an edit.
func (p *planner) findOldPermissions(at place, before *edits.Edit) (old permissions) {
	if before == nil {
		return old
	}
	version, ok := p.findGoodVersion(edits.Permissions, before)
	if !ok {
		return old
	}
	old = permissions{version, p.locateNear(at, version), p.listLaterWork(edits.Permissions, version)}
	if p.isAlive(old.ino) {
		last := cmp.Or(p.findLast(old.ino, isKind(edits.Permissions), p.isByCulprit), &edits.Edit{})
		old.lost = slices.DeleteFunc(old.lost, func(e *edits.Edit) bool { return e.Order > last.Order })
	}
	return old
}

// findDirPermissions is findOldPermissions for a deleted directory. If no snapshot has it, an
// earlier directory with its name counts.
func (p *planner) findDirPermissions(at place, v verdict) (old permissions) {
	for i := v.wanted; i >= 0 && old.file == nil && v.occupants[i].isDir; i-- {
		old = p.findOldPermissions(at, p.findLast(v.occupants[i].ino))
	}
	return old
}

// wantedMode returns the mode that an inode gets.
func (p *planner) wantedMode(old permissions) uint32 {
	mode := p.readAttr(old.moment, old.ino).Mode
	if old.isClosed() {
		return undoplan.CloseMode(mode)
	}
	return mode
}

// hasPermissionsOf reports whether a live inode has the permissions that it should get.
func (p *planner) hasPermissionsOf(ino lcfs.Ino, old permissions) bool {
	now := inodeAt{p.present, ino}
	if !old.isClosed() {
		return p.haveSamePermissions(old.inodeAt, now)
	}
	was, is := p.readAttr(old.moment, old.ino), p.readAttr(p.present, ino)
	if is == nil || is.Mode != p.wantedMode(old) || was.UID != is.UID || was.GID != is.GID {
		return false
	}
	xattrs := [2]map[string]string{p.readXattrs(old.inodeAt), p.readXattrs(now)}
	delete(xattrs[0], accessList) // the mode leaves it no effect
	delete(xattrs[1], accessList)
	return maps.Equal(xattrs[0], xattrs[1])
}

// isAsClosedAs reports whether a live inode has the owner of an old one, and gives
// other users no more rights.
func (p *planner) isAsClosedAs(ino lcfs.Ino, old permissions) bool {
	was, is := p.readAttr(old.moment, old.ino), p.readAttr(p.present, ino)
	xattrs := [2]map[string]string{p.readXattrs(old.inodeAt), p.readXattrs(inodeAt{p.present, ino})}
	const ownersEntry = 12 // bytes of the header and of the first entry
	others := func(list string) string { return list[min(len(list), ownersEntry):] }
	return was.UID == is.UID && was.GID == is.GID && is.Mode&^p.wantedMode(old)&^ownersRights == 0 &&
		(is.Mode&0o077 == 0 || others(xattrs[0][accessList]) == others(xattrs[1][accessList]))
}

// addLostPermissions lists the changes of permissions that no snapshot has.
func (p *planner) addLostPermissions(at place, isDir bool, old permissions) {
	for _, e := range old.lost {
		item := p.addItem(undoplan.Lost, at, isDir)
		item.Machine, item.Time = p.Machines.Name(e.Machine), e.Time
		item.Reason = "no snapshot has the mode and owner that " + item.Machine + " has set, so only its owner gets access"
	}
}

// grantsPrivileges reports whether an old file runs with more rights than its user has.
func (p *planner) grantsPrivileges(old inodeAt) bool {
	was := p.readAttr(old.moment, old.ino)
	return was.IsFile() && (was.Mode&0o6000 != 0 || p.readXattrs(old)["security.capability"] != "")
}

// locateNear returns the path of an inode in a snapshot. The inode has had the name at.
func (p *planner) locateNear(at place, old inodeAt) *undoplan.File {
	if at.in != nil {
		if file := p.locateOld(old, at.in.inos); file != nil {
			return file
		}
	}
	file := p.locateOld(old, p.guessDirs(old))
	if file == nil {
		p.needDirs(old)
	}
	return file
}

// planPermissions gives a live inode the permissions that it had before the culprit's change.
func (p *planner) planPermissions(at place, e entry) {
	change := p.findLast(e.ino, isKind(edits.Permissions), p.isByCulprit)
	if change == nil || p.permitted[e.ino] || p.isCulpritsOwn(e.ino) {
		return
	}
	p.permitted[e.ino] = true
	old := p.findOldPermissions(at, change)
	last := p.findLast(e.ino, isKind(edits.Permissions))
	if late := p.pinned[e.ino]; late != nil {
		last = late
	}
	switch {
	case old.file != nil && p.hasPermissionsOf(e.ino, old):
		p.addLostPermissions(at, e.isDir, old)
	case p.isByOther(last):
		p.addConflict(at, e.isDir, last)
	case old.file == nil:
		p.addConflict(at, e.isDir, nil).Reason = noOldPermissions
	case p.grantsPrivileges(old.inodeAt) && !p.hasContentOf(e.ino, old.inodeAt):
		p.addConflict(at, false, nil).Reason = "its old privileges belong to other content"
	case p.needsRoot(e.ino, old): // half a step would count as a later change, and stop root's undo
		p.addConflict(at, e.isDir, nil).Reason = "a person cannot set its old owner or mode; run this in a mount of root"
	default:
		p.addItem(undoplan.GetsPermissions, at, e.isDir).Snapshot = old.file.Snapshot
		p.addLostPermissions(at, e.isDir, old)
		p.addPermitStep(at, old)
	}
}

// needsRoot reports whether this mount is a person's, and cannot give a live inode old permissions.
func (p *planner) needsRoot(ino lcfs.Ino, old permissions) bool {
	was, is := p.readAttr(old.moment, old.ino), p.readAttr(p.present, ino)
	if !p.IsPerson || is == nil {
		return false
	}
	hasOtherOwner := was.UID != is.UID || was.GID != is.GID
	return hasOtherOwner || (was.IsFile() && p.wantedMode(old)&0o6000 != 0)
}

// inheritsPermissions reports whether another machine has replaced a file whose permissions the
// culprit has changed, and has not brought the old ones back. Editors and undo copy permissions.
func (p *planner) inheritsPermissions(at place, occupants []occupant) bool {
	now := occupants[len(occupants)-1]
	isSame := func(o occupant) bool { return o.ino == now.ino && !p.isByCulprit(o.link) }
	if i := slices.IndexFunc(occupants, isSame); i >= 0 {
		now, occupants = occupants[i], occupants[:i+1] // a file that has moved back replaces nothing
	}
	if !p.isByOther(now.link) || p.findLast(now.ino, isKind(edits.Permissions)) != nil {
		return false
	}
	for _, o := range slices.Backward(occupants[:len(occupants)-1]) {
		isEarly := func(e *edits.Edit) bool { return o.unlink == nil || p.momentBefore(e) <= p.momentBefore(o.unlink) }
		if last := p.findLast(o.ino, isKind(edits.Permissions), isEarly); last != nil {
			if !p.isByCulprit(last) || o.isDir {
				return false
			}
			old := p.findOldPermissions(at, last)
			return old.file != nil && !p.hasPermissionsOf(now.ino, old)
		}
	}
	return false
}

const noOldPermissions = "no snapshot has its old mode and owner"

// copyPermissions says which permissions a copy gets.
type copyPermissions struct {
	permissions
	like       lcfs.Ino      // if set, this live inode has them
	isCulprits bool          // the snapshots have only those of the culprit
	wider      []*edits.Edit // the changes of other machines that the copy does not get
}

func (c copyPermissions) isClosed() bool { return c.isCulprits || c.permissions.isClosed() }

// choosePermissions gives a copy the last permissions that the culprit has not set. The copy takes
// the place of the wanted inode, and the name of the replaced one, which may be 0.
func (p *planner) choosePermissions(at place, s source, wanted, replaced lcfs.Ino) (c copyPermissions) {
	if c.permissions = p.findOldPermissions(at, s.before); c.file == nil {
		c.inodeAt = s.inodeAt
		c.isCulprits = p.findLast(s.ino, isKind(edits.Permissions), p.isByCulprit,
			func(e *edits.Edit) bool { return p.momentBefore(e) < s.moment }) != nil
	}
	for _, ino := range slices.Compact([]lcfs.Ino{replaced, wanted}) {
		last := p.findLast(ino, isKind(edits.Permissions))
		switch {
		case ino == wanted && ino != c.ino && !p.isAlive(ino):
			c.lost = append(c.lost, p.listLaterWork(edits.Permissions, inodeAt{c.moment, ino})...)
		case !p.isByOther(last) || !p.isAlive(ino):
		case !p.loadNames(ino):
			c.lost = append(c.lost, last)
		case ino == s.ino && p.findLast(ino, isKind(edits.Permissions), p.isByCulprit) == nil,
			p.isAsClosedAs(ino, c.permissions):
			return copyPermissions{like: ino}
		default:
			c.wider = append(c.wider, last)
		}
	}
	return c
}

// addCopysLosses lists the permissions that a copy cannot get.
func (p *planner) addCopysLosses(at place, c copyPermissions) {
	if c.isCulprits {
		p.addConflict(at, false, nil).Reason = noOldPermissions + ", so only its owner gets access"
	}
	p.addLosses(at, false, c.wider...)
	p.addLostPermissions(at, false, c.permissions)
}

// listAcceptedLosses is addCopysLosses for a copy that is there already, unless another machine has
// chosen its permissions since. It reports whether the copy should be closed.
func (p *planner) listAcceptedLosses(at place, s source, wanted lcfs.Ino) bool {
	ino, c := at.entry().ino, p.choosePermissions(at, s, wanted, 0)
	switch mode := p.describeVersion(ino).Mode; {
	case !c.isClosed() || p.findLast(ino, isKind(edits.Permissions), p.isByOther) != nil:
	case mode == undoplan.CloseMode(mode):
		p.addCopysLosses(at, c)
	case p.isCulpritsOwn(ino):
		p.addConflict(at, false, nil).Reason = noOldPermissions
	}
	return c.isClosed()
}

// planStandInPermissions gives a new directory the permissions of a deleted one, unless another
// machine has chosen them.
func (p *planner) planStandInPermissions(f *folder, v verdict) {
	old := p.findDirPermissions(f.at, v)
	if old.file == nil {
		return
	}
	ino, mode := f.inos[0], p.wantedMode(old)
	is, locked := p.readAttr(p.present, ino), mode&ownersRights != ownersRights
	switch {
	case ino == 0 && locked:
		p.addPermitStep(f.at, old)
	case is == nil || p.hasPermissionsOf(ino, old) || p.isByOther(p.findLast(ino, isKind(edits.Permissions))):
	case p.isCulpritsOwn(ino) || locked && is.Mode == mode|ownersRights: // as an interrupted run leaves it
		p.addItem(undoplan.GetsPermissions, f.at, true).Snapshot = old.file.Snapshot
		p.addLostPermissions(f.at, true, old)
		p.addPermitStep(f.at, old)
	}
}

// addPermitStep opens a directory before the steps inside it, and closes one after them.
func (p *planner) addPermitStep(at place, old permissions) {
	stage := &p.tidying
	if was := p.readAttr(old.moment, old.ino); was.IsDir() && was.Mode&ownersRights == ownersRights {
		stage = &p.early
	} else if was.IsDir() {
		stage = &p.late
	}
	*stage = append(*stage, undoplan.Step{Action: undoplan.Permit, To: p.describeFile(at), Like: old.file,
		Closed: old.isClosed()})
}
