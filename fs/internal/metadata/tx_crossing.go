package metadata

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// CheckCrossing fails with Kind CrossDomain if the masters would not take n, which has a name in
// dir, across a border. They may still refuse an inode that passes.
func CheckCrossing(dir, n *Node) error {
	if n.Rec.IsDir() && n.Rec.Project() == dir.Rec.Project() || !n.Rec.IsDir() && n.Rec.Nlink > 1 {
		return &lcfs.Error{Op: "cross projects", Kind: lcfs.CrossDomain, Ino: n.Rec.Ino}
	}
	return nil
}

// CrossBorder asks the masters to move n, which the Tx has renamed into dir, into the project of
// dir. They may refuse that, so the Tx must come from ChangeAndWait.
func (tx *Tx) CrossBorder(n, dir *Node) {
	if tx.journaled {
		panic("metadata: a change in the journal crosses a border")
	}
	tx.b.crossing = append(tx.b.crossing, n)
	if !n.Rec.IsDir() {
		tx.Edit(n).Quota = dir.Rec.Quota
		n.notePlace(dir.Rec.Ino, dir.Rec.FID)
	}
}

// acceptedWrites says in which project the mount has accepted the writes to an open file.
type acceptedWrites struct {
	project lcfs.ProjectID // of the latest write, or of NoteMove
	some    bool           // there has been a write
	mixed   bool           // an earlier write had another project
}

// ProjectOfWrite returns the project in which a write to an open file has to claim room: that of
// the cached record, because the file may have moved. known is the project at the open. It never
// waits.
func (v *DB) ProjectOfWrite(ino lcfs.Ino, known lcfs.ProjectID) lcfs.ProjectID {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := v.opens[ino]
	if o == nil {
		return known
	}
	if n := v.nodes[ino]; n != nil && !n.gone {
		known = n.Rec.Project()
	} else if o.accepted.some {
		known = o.accepted.project
	}
	v.acceptWritesIn(known, ino, o)
	return known
}

// NoteMove records the project of an open file that this mount has moved. The file's next write
// then claims its room there, even if the cache has dropped the record.
func (v *DB) NoteMove(ino lcfs.Ino) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if o, n := v.opens[ino], v.nodes[ino]; o != nil && n != nil && !n.gone {
		v.acceptWritesIn(n.Rec.Project(), ino, o)
	}
}

// acceptWritesIn sets the project of the latest write to an open file. mu is held.
func (v *DB) acceptWritesIn(id lcfs.ProjectID, ino lcfs.Ino, o *openInode) {
	before := o.accepted
	o.accepted = acceptedWrites{project: id, some: true, mixed: before.includesOtherProject(id)}
	if o.accepted != before {
		o.recordForHandover(v.journal.shared, ino)
	}
}

// projectNumberToSend returns the Quota with which the batch sends the record of n; see
// meta.Crossing. A batch with names marks only the inodes of CrossBorder, because the masters would
// try to move the others, too.
func (b *batch) projectNumberToSend(known *cache, n *Node) lcfs.Ino {
	if slices.Contains(b.crossing, n) {
		return meta.Crossing
	}
	if b.alone && len(b.names) == 0 {
		if o := known.opens[n.Rec.Ino]; o != nil && o.accepted.includesOtherProject(n.Rec.Project()) {
			return meta.Crossing
		}
	}
	return n.Rec.Quota
}

// includesOtherProject reports whether a write has claimed its room in another project than id.
func (a *acceptedWrites) includesOtherProject(id lcfs.ProjectID) bool {
	return a.mixed || a.some && a.project != id
}
