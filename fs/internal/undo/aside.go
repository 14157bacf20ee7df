package undo

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// asideSince says when a run has set a file or a directory aside.
type asideSince struct {
	top   lcfs.Ino
	order uint64 // of the rename; 0 if that has no edit
	time  int64  // by the clocks of the mounts; not before the run began
}

// checkAside lists the files that were written after an earlier run had set them aside, alone or
// with their directory. A program on any machine may have kept them open.
func (p *planner) checkAside(s stray) {
	a, occupants := p.readAttr(p.present, s.ino), p.listOccupants(s.at.in.inos, s.at.name)
	if a == nil {
		return
	}
	since := asideSince{top: s.ino, time: a.Ctime}
	if link := occupants[len(occupants)-1].link; link != nil {
		since.order = link.Order
	}
	stamp := s.at.name[len(s.at.name)-len(undoplan.AsideLayout):]
	if began, err := time.ParseInLocation(undoplan.AsideLayout, stamp, p.Now.Location()); err == nil {
		since.time = min(since.time, began.Add(time.Second).UnixNano()) // later changes raise the ctime
	}
	p.listLateWrites(s.at, since)
}

func (p *planner) listLateWrites(at place, since asideSince) {
	if !at.entry().isDir {
		if late := p.findLateWrite(at.entry().ino, since); late != nil {
			p.addConflict(at, false, late)
		}
		return
	}
	f := p.loadFolder(at.entry().ino, at)
	if fault := p.findFault(f); fault != "" {
		p.addItem(undoplan.Unknown, at, true).Reason = fault
		return
	}
	p.fetchAttrs(p.present, slices.Collect(maps.Keys(p.listDir(p.present, f.inos[0]).nameOf)))
	for name := range f.entries {
		p.listLateWrites(place{f, name}, since)
	}
}

// findLateWrite returns the edit by which a file that is set aside has got new work, or nil. A
// private inode gets no edits, so only its times can tell.
func (p *planner) findLateWrite(ino lcfs.Ino, since asideSince) *edits.Edit {
	a, written := p.readAttr(p.present, ino), p.findLast(ino, isKind(edits.Content))
	switch {
	case a == nil:
		return nil
	case written != nil && (since.order != 0 && written.Order >= since.order ||
		since.order == 0 && p.isByOther(written)):
		return written
	case ino == since.top && since.order != 0: // the rename has ended its privacy
		return nil
	}
	changed := a.Ctime
	if ino == since.top || a.Nlink > 1 { // the run itself may have changed the ctime
		changed = a.Mtime
	}
	if changed < since.time || changed > a.Ctime {
		return nil
	}
	return &edits.Edit{Machine: cmp.Or(p.findLast(ino), p.inferCreation(ino)).Machine, Time: time.Unix(0, changed)}
}
