package mounts

import (
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// The limits of Get.upgrade. The leader ignores what exceeds them.
const (
	upgradeLimit = time.Second // for other mounts to return their read leases
	maxUpgrades  = 16          // requests of one stream that wait
	maxUpgraded  = 256         // directories of one request
)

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

// answerTree answers a Get with List.tree.
func (t *mountStream) answerTree(id uint64, l *wire.List) {
	const dirCost, countedPerName = 4, 32 // empty and large directories use up the limit, too
	answer, queue := &wire.Rows{}, []lcfs.Ino{lcfs.Ino(l.Ino)}
	for left := listLimit(l); len(queue) > 0 && left > 0; queue, left = queue[1:], left-dirCost {
		access := t.beginGetAccess(&wire.Get{IfFree: true}, queue[:1])
		if access == nil {
			continue
		}
		page := &wire.List{Ino: uint64(queue[0]), Inodes: true, Subdirs: true}
		names, subdirs := t.findSubdirs(page)
		listing := &wire.Listing{Ino: page.Ino}
		if names > left {
			listing.Count, left = uint32(names), left-names/countedPerName
		} else {
			page.Limit = uint32(left)
			listing.Rows, _ = t.readRows(&wire.Get{List: page}, access.Alone())
			queue, left = append(queue, subdirs...), left-names
		}
		t.endAccess(access, false)
		answer.Tree = append(answer.Tree, listing)
	}
	t.sendAfterKeyring(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: answer}})
}

// findSubdirs returns the number of names in a page of a directory, and its subdirectories.
func (t *mountStream) findSubdirs(l *wire.List) (count int, subdirs []lcfs.Ino) {
	var names []meta.Dentry
	t.all.view(func(v *state.View) { names, _ = v.List(lcfs.Ino(l.Ino), l.After, listLimit(l)) })
	for i := range names {
		if names[i].Type == meta.TypeDir>>12 {
			subdirs = append(subdirs, names[i].Ino)
		}
	}
	return len(names), subdirs
}

// offerSubdirs gives the session read leases on the free subdirectories in a page, and returns
// those that its leases cover.
func (t *mountStream) offerSubdirs(l *wire.List) (covered dirSet) {
	_, subdirs := t.findSubdirs(l)
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	leased, grants := t.all.table.OfferLeases(time.Now(), t.sid, subdirs)
	t.all.sendLeaseActions(grants)
	for _, ino := range leased {
		covered.add(ino)
	}
	return covered
}

// answerLeaseWishes answers an admitted Get that has unused or upgrade, with no rows.
func (t *mountStream) answerLeaseWishes(id uint64, g *wire.Get) {
	t.runIfCurrent(func(table *sessions.Table) {
		t.all.sendLeaseActions(table.RecallUnused(time.Now(), t.sid, inosFromWire(g.Unused)))
	})
	answer := func() {
		t.out.push(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: &wire.Rows{}}})
		t.finishRequest()
	}
	if len(g.Upgrade) == 0 || !t.mayWrite() || t.upgrades.Load() >= maxUpgrades {
		answer()
		return
	}
	dirs := inosFromWire(g.Upgrade[:min(len(g.Upgrade), maxUpgraded)])
	t.upgrades.Add(1)
	t.term.Streams.Go(func() {
		t.upgradeLeases(dirs)
		t.upgrades.Add(-1)
		answer()
	})
}

// upgradeLeases gives the session the write lease on each of dirs as soon as its readers have left.
func (t *mountStream) upgradeLeases(dirs []lcfs.Ino) {
	for late := time.After(upgradeLimit); ; {
		t.all.mu.Lock()
		waiting, actions := t.all.table.UpgradeLeases(time.Now(), t.sid, dirs)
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
