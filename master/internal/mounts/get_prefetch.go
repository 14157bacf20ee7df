package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// upgradeLimit is how long Get.upgrade waits for other mounts to return their read leases.
const upgradeLimit = time.Second

var errNotFree = lcfs.Errorf("prefetch", lcfs.Busy, "another mount changes the directory")

// beginFreeAccess begins the access of a Get with if_free. It returns nil unless the session has
// leases on all dirs, or can get them at once. The caller holds all.mu.
func (t *mountStream) beginFreeAccess(now time.Time, dirs []lcfs.Ino) *sessions.Access {
	leased, grants := t.all.table.OfferLeases(now, t.sid, dirs)
	t.all.sendLeaseActions(grants)
	if alone := t.all.table.Writer(lcfs.WholeVolume); len(leased) < len(dirs) ||
		alone != t.sid && alone != (lcfs.SessionID{}) {
		return nil
	}
	access, actions := t.all.table.BeginPatientAccess(now, t.sid, false, dirs)
	t.all.sendLeaseActions(actions)
	return access
}

// prepareListing does the part of List.whole and List.subdirs that precedes the reading of rows: it
// counts the names, and offers leases on the subdirectories.
func (t *mountStream) prepareListing(a *rowCollector, l *wire.List) {
	if !l.GetWhole() && (a.alone || !l.GetSubdirs()) {
		return
	}
	limit := listLimit(l)
	if l.Whole {
		limit = state.MaxList
	}
	var names []meta.Dentry
	t.term.View(func(v *state.View) { names, _ = v.List(lcfs.Ino(l.Ino), l.After, limit) })
	if len(names) > listLimit(l) {
		a.rows.Count, a.rows.More = uint32(len(names)), true
		return
	}
	var subdirs []lcfs.Ino
	for i := range names {
		if l.Subdirs && names[i].Type == meta.TypeDir>>12 {
			subdirs = append(subdirs, names[i].Ino)
		}
	}
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	leased, grants := t.all.table.OfferLeases(time.Now(), t.sid, subdirs)
	t.all.sendLeaseActions(grants)
	for _, ino := range leased {
		a.leased.add(ino)
	}
}

// answerLeaseWishes answers an admitted Get that has unused or upgrade, with no rows. Only one
// upgrade of a stream waits at a time.
func (t *mountStream) answerLeaseWishes(id uint64, g *wire.Get) {
	t.runIfCurrent(func(table *sessions.Table) {
		t.all.sendLeaseActions(table.RecallUnused(time.Now(), t.sid, inosFromWire(g.Unused)))
	})
	answer := func() {
		t.out.push(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: &wire.Rows{}}})
		t.finishRequest()
	}
	if len(g.Upgrade) == 0 || !t.mayWrite() || !t.upgrading.CompareAndSwap(false, true) {
		answer()
		return
	}
	dirs := inosFromWire(g.Upgrade)
	t.term.Streams.Go(func() {
		t.upgradeLeases(dirs)
		t.upgrading.Store(false)
		answer()
	})
}

// upgradeLeases gives the session the write lease on each of dirs as soon as its readers have left.
func (t *mountStream) upgradeLeases(dirs []lcfs.Ino) {
	for late := time.After(upgradeLimit); ; {
		t.all.mu.Lock()
		waiting, actions := t.all.table.UpgradeLeases(time.Now(), t.sid, dirs, t.all.opens.Elsewhere)
		t.all.sendLeaseActions(actions)
		gate := t.all.gate
		t.all.mu.Unlock()
		if dirs = waiting; len(dirs) == 0 {
			return
		}
		select {
		case <-gate:
		case <-late:
			return
		case <-t.ctx.Done():
			return
		}
	}
}
