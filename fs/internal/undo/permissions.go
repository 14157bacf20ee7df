package undo

import (
	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// ownersRights are the permissions that a directory needs while steps fill it.
const ownersRights = 0o700

// findOldPermissions returns the version whose permissions an inode should have, as of an edit. The
// file is nil if no snapshot has one.
func (p *planner) findOldPermissions(at place, before *edits.Edit) (inodeAt, *undoplan.File) {
	if before == nil {
		return inodeAt{}, nil
	}
	old, ok := p.findGoodVersion(edits.Permissions, before)
	if !ok {
		return old, nil
	}
	return old, p.locateNear(at, old)
}

// findDirPermissions is findOldPermissions for a deleted directory. If no snapshot has it, an
// earlier directory with its name counts.
func (p *planner) findDirPermissions(at place, v verdict) (old inodeAt, like *undoplan.File) {
	for i := v.wanted; i >= 0 && like == nil && v.occupants[i].isDir; i-- {
		old, like = p.findOldPermissions(at, p.findLast(v.occupants[i].ino))
	}
	return old, like
}

// isAsClosedAs reports whether a live inode has the owner of an old one, and gives
// other users no more rights.
func (p *planner) isAsClosedAs(ino lcfs.Ino, old inodeAt) bool {
	was, is := p.readAttr(old.moment, old.ino), p.readAttr(p.present, ino)
	xattrs := [2]map[string]string{p.readXattrs(old), p.readXattrs(inodeAt{p.present, ino})}
	const acl = "system.posix_acl_access"
	const ownersEntry = 12 // bytes of the header and of the first entry
	others := func(list string) string { return list[min(len(list), ownersEntry):] }
	return was.UID == is.UID && was.GID == is.GID && is.Mode&^was.Mode&^ownersRights == 0 &&
		others(xattrs[0][acl]) == others(xattrs[1][acl])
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
	return p.locateOld(old, p.guessDirs(old))
}

// planPermissions gives a live inode the permissions that it had before the culprit's change.
func (p *planner) planPermissions(at place, e entry) {
	change := p.findLast(e.ino, isKind(edits.Permissions), p.isByCulprit)
	if change == nil || p.permitted[e.ino] || p.isCulpritsOwn(e.ino) {
		return
	}
	p.permitted[e.ino] = true
	old, like := p.findOldPermissions(at, change)
	last := p.findLast(e.ino, isKind(edits.Permissions))
	if late := p.pinned[e.ino]; late != nil {
		last = late
	}
	switch {
	case like != nil && p.hasPermissionsOf(e.ino, old):
	case p.isByOther(last):
		p.addConflict(at, e.isDir, last)
	case like == nil:
		p.addConflict(at, e.isDir, nil).Reason = "no snapshot has its old mode and owner"
	case p.grantsPrivileges(old) && !p.hasContentOf(e.ino, old):
		p.addConflict(at, false, nil).Reason = "its old privileges belong to other content"
	default:
		p.addItem(undoplan.GetsPermissions, at, e.isDir).Snapshot = like.Snapshot
		p.addLosses(at, e.isDir, p.listLaterWork(edits.Permissions, old)...)
		p.addPermitStep(at, old, like)
	}
}

// planStandInPermissions gives a new directory the permissions of a deleted one, unless another
// machine has chosen them.
func (p *planner) planStandInPermissions(f *folder, v verdict) {
	old, like := p.findDirPermissions(f.at, v)
	if like == nil {
		return
	}
	ino, mode := f.inos[0], p.readAttr(old.moment, old.ino).Mode
	is, closed := p.readAttr(p.present, ino), mode&ownersRights != ownersRights
	switch {
	case ino == 0 && closed:
		p.addPermitStep(f.at, old, like)
	case is == nil || p.hasPermissionsOf(ino, old) || p.isByOther(p.findLast(ino, isKind(edits.Permissions))):
	case p.isCulpritsOwn(ino) || closed && is.Mode == mode|ownersRights: // as an interrupted run leaves it
		p.addItem(undoplan.GetsPermissions, f.at, true).Snapshot = like.Snapshot
		p.addPermitStep(f.at, old, like)
	}
}

// addPermitStep opens a directory before the steps inside it, and closes one after them.
func (p *planner) addPermitStep(at place, old inodeAt, like *undoplan.File) {
	stage := &p.tidying
	if was := p.readAttr(old.moment, old.ino); was.IsDir() && was.Mode&ownersRights == ownersRights {
		stage = &p.early
	} else if was.IsDir() {
		stage = &p.late
	}
	*stage = append(*stage, undoplan.Step{Action: undoplan.Permit, To: p.describeFile(at), Like: like})
}
