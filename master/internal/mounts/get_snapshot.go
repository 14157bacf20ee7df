package mounts

import (
	"slices"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// answerSnapshotGet answers a Get for the rows of a snapshot. These rows never change, so they need
// no leases and are never held open. For the same reason answerSnapshotGet can read them in several
// Views. That matters because finding old rows is slower than reading current ones, and a View
// blocks the applying of commands.
func (t *mountStream) answerSnapshotGet(id uint64, g *wire.Get) {
	a := newRowCollector(true)
	there, denied := true, false
	read := func(f func()) {
		if !there {
			return
		}
		t.all.view(func(v *state.View) {
			if a.v, there = v.At(g.Snapshot); there {
				f()
			}
		})
	}
	if read(func() { denied = asksForOmittedProject(a.v, g) }); denied {
		t.sendError(id, lcfs.Errorf("get", lcfs.AccessDenied, "the snapshot lacks this project: its snapshots were off"))
		return
	}
	windows, list := g.Windows, g.List
	g.Windows, g.List = nil, nil
	read(func() { a.addRequested(g) })
	for _, w := range windows {
		read(func() { a.addWindow(lcfs.Ino(w.Ino), w.Index, w.From) })
	}
	if list != nil {
		left := listLimit(list)
		for more := true; there && more && left > 0; {
			read(func() {
				var names []meta.Dentry
				names, list.After = a.v.List(lcfs.Ino(list.Ino), list.After, left)
				more = list.After != nil
				a.addNames(list, names, more)
				left -= len(names)
			})
		}
		for there && len(a.beside) > 0 {
			read(func() { a.addListedInodes(a.v) })
		}
	}
	if !there {
		t.sendError(id, lcfs.Errorf("get", lcfs.Stale, "snapshot %d is not there any more", g.Snapshot))
		return
	}
	t.all.volumes.snapshots.NoteRead(g.Snapshot)
	a.rows.Chunks = t.chunkRows(a.chunks, false)
	t.sendAfterKeyring(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: &a.rows}})
}

// asksForOmittedProject reports whether a Get asks for rows of a project that its snapshot lacks.
// An answer without those rows would say that the files did not exist.
func asksForOmittedProject(v *state.View, g *wire.Get) bool {
	inode := func(ino uint64) bool { return v.LacksInode(lcfs.Ino(ino)) }
	window := func(w *wire.WindowRef) bool { return inode(w.Ino) }
	name := func(n *wire.Name) bool { return v.LacksNames(lcfs.Ino(n.Parent)) }
	return slices.ContainsFunc(g.Inodes, inode) || slices.ContainsFunc(g.Xattrs, inode) ||
		slices.ContainsFunc(g.Windows, window) || slices.ContainsFunc(g.WindowLists, window) ||
		slices.ContainsFunc(g.Names, name) || g.List != nil && v.LacksNames(lcfs.Ino(g.List.Ino))
}

// answerChanges lists the inodes that changed between two snapshots, a page of rows at a time.
func (t *mountStream) answerChanges(id uint64, c *wire.Changes) {
	r := &wire.ChangesReply{}
	ok := false
	t.all.view(func(v *state.View) {
		var inos []lcfs.Ino
		if inos, r.Next, ok = v.ChangedInodes(c.From, c.To, c.After); ok {
			for _, ino := range inos {
				r.Inodes = append(r.Inodes, uint64(ino))
			}
		}
	})
	if !ok {
		t.sendError(id, lcfs.Errorf("compare snapshots", lcfs.Stale, "one of the snapshots has been deleted"))
		return
	}
	t.out.push(&wire.Down{Id: id, Body: &wire.Down_Changes{Changes: r}})
}
