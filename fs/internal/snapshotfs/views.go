package snapshotfs

import (
	"sync"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// views tracks the directories through which the kernel has entered snapshots. The kernel allows a
// directory in one place only. If it finds the directory in another place, it moves it there, and
// that move sometimes fails while programs use the directory. So each entry point gets a view with
// nodes of its own. A view ends when the kernel has forgotten all its nodes.
type views struct {
	shared *handover.Memory

	mu   sync.Mutex
	all  map[uint64]*view // by the upper bits of their nodes
	ids  map[viewRoot]uint64
	last uint64
}

// viewRoot is where a view begins: a directory in a snapshot.
type viewRoot struct {
	number uint64 // of the snapshot
	dir    lcfs.Ino
	backup bool // the view is Backup, and has dir as Latest
	utc    bool // the view begins in UTC; with number 0, it has only that directory itself
}

type view struct {
	viewRoot
	lookups uint64 // lookups of its nodes that the kernel has not forgotten
	record  handover.Record
}

// The words of a handover.View.
const (
	viewID = iota
	viewNumber
	viewDir
	viewBackup
	viewLookups
	viewUTC
)

// inherit takes over the views of the previous process, whose nodes the kernel still has. If that
// process did not finish a FORGET, a view stays until the mount ends.
func (v *views) inherit() {
	for _, r := range v.shared.Inherited(handover.View) {
		e := viewRoot{r.Word(viewNumber), lcfs.Ino(r.Word(viewDir)), r.Word(viewBackup) != 0, r.Word(viewUTC) != 0}
		v.all[r.Word(viewID)], v.ids[e] = &view{e, r.Word(viewLookups), r}, r.Word(viewID)
	}
}

func (v *view) setLookups(told uint64) {
	v.lookups = told
	v.record.Set(viewLookups, told)
}

// enter returns the view that begins at a directory, and counts one lookup. If all ids are taken,
// it returns another view of the same snapshot, inside or outside UTC as e is; a view of Backup or
// of UTC itself cannot be shared. Kind Limit: there is no such view either.
func (v *views) enter(e viewRoot) (id uint64, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	id, ok := v.ids[e]
	if !ok && len(v.all) < slots {
		for v.last = v.last%slots + 1; v.all[v.last] != nil; v.last = v.last%slots + 1 {
		}
		id, ok = v.last, true
		record := v.shared.Put(handover.View, nil, id, e.number, uint64(e.dir), handover.Flag(e.backup), 0,
			handover.Flag(e.utc))
		v.all[id], v.ids[e] = &view{viewRoot: e, record: record}, id
	}
	for other, at := range v.all {
		if ok {
			break
		}
		id, ok = other, at.number == e.number && e.number != 0 && at.utc == e.utc && !at.backup && !e.backup
	}
	if !ok {
		return 0, lcfs.Errorf("find snapshot", lcfs.Limit, "programs look at too many")
	}
	v.all[id].setLookups(v.all[id].lookups + 1)
	return id, nil
}

// find returns where a view begins, zero if there is no such view.
func (v *views) find(id uint64) viewRoot {
	v.mu.Lock()
	defer v.mu.Unlock()
	if at := v.all[id]; at != nil {
		return at.viewRoot
	}
	return viewRoot{}
}

func (v *views) countLookup(id uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if at := v.all[id]; at != nil {
		at.setLookups(at.lookups + 1)
	}
}

func (v *views) forget(id, times uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	at := v.all[id]
	if at == nil {
		return
	}
	if at.setLookups(at.lookups - min(times, at.lookups)); at.lookups == 0 {
		at.record.Drop()
		delete(v.all, id)
		delete(v.ids, at.viewRoot)
	}
}
