package metadata

import (
	"bytes"
	"encoding/binary"
	"slices"

	"lcfs/internal/handover"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// With Config.Shared, a pending change is in a record at all times. First a handover.Change has the
// rows as its transaction left them. Then the handover.Command of its batch takes over, until the
// masters have answered. inherit.go reads these records.

var be = binary.BigEndian

// The body of a handover.Change is a list of items, each of which begins with one of these bytes.
// The encoders in this file define the items.
const (
	itemNode = iota + 1
	itemName
	itemExtent
	itemXattr
	itemMark
)

// The words of a handover.Command. Its body has the marks, the lists Held and Keep, and the commit.
const (
	commandSeq = iota
	commandAlone
	commandAfter
	commandHasCargo // the records of its changes have stayed; see concludeCargo
)

// completionMark says that a change completes a request; see handover.Note.
type completionMark struct {
	note *handover.Note
	ino  lcfs.Ino
}

// CompleteRequest says that the change of this Tx is the one that a request must not repeat. ino is
// the inode that the change creates or changes. note may be nil.
func (tx *Tx) CompleteRequest(note *handover.Note, ino lcfs.Ino) {
	if note != nil {
		tx.v.journal.draft.marks = append(tx.v.journal.draft.marks, completionMark{note, ino})
	}
}

// recordDraft collects the record of the running Tx. Guarded by DB.mu.
type recordDraft struct {
	on    bool // the Tx is journaled, and there is a shared memory
	rows  []byte
	nodes []*Node
	marks []completionMark
}

func (d *recordDraft) begin(on bool) {
	clear(d.nodes)
	clear(d.marks)
	d.on, d.rows, d.nodes, d.marks = on, d.rows[:0], d.nodes[:0], d.marks[:0]
}

func (d *recordDraft) addNode(n *Node) {
	if d.on && !slices.Contains(d.nodes, n) {
		d.nodes = append(d.nodes, n)
	}
}

// appendRow appends a row behind its length.
func appendRow(dst []byte, put func([]byte) []byte) []byte {
	at := len(dst)
	dst = put(be.AppendUint32(dst, 0))
	be.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// putNameChange changes a name in the batch of the Tx; see batch.putNameChange.
func (tx *Tx) putNameChange(dir *Node, name string, before, after meta.Dentry) {
	tx.b.putNameChange(dir.Rec.Ino, name, before, after)
	if d := &tx.v.journal.draft; d.on {
		d.rows = fields.AppendBytes(be.AppendUint64(append(d.rows, itemName), uint64(dir.Rec.Ino)), name)
		d.rows = appendRow(appendRow(d.rows, before.Append), after.Append)
	}
}

// putExtentChange adds an extent to the batch of the Tx, or removes it.
func (tx *Tx) putExtentChange(n *Node, e *meta.Extent, add bool) {
	tx.b.putExtentChange(n.Rec.Ino, e, add)
	if d := &tx.v.journal.draft; d.on {
		d.rows = be.AppendUint64(append(d.rows, itemExtent, byte(handover.Flag(add))), uint64(n.Rec.Ino))
		d.rows = appendRow(d.rows, e.Append)
	}
}

// putXattrChange changes an extended attribute in the batch of the Tx; see batch.putXattrChange.
func (tx *Tx) putXattrChange(row meta.Xattr, had bool) {
	tx.b.putXattrChange(row, had)
	if d := &tx.v.journal.draft; d.on {
		d.rows = appendRow(append(d.rows, itemXattr, byte(handover.Flag(had))), row.Append)
	}
}

// appendNode appends all that batch.buildCommit needs of a node.
func appendNode(dst []byte, n *Node) []byte {
	dst = appendRow(append(dst, itemNode), n.Rec.Append)
	dst = append(append(dst, n.sums.Rows[:]...), n.sums.Xattrs[:]...)
	dst = be.AppendUint32(dst, uint32(len(n.resealed)))
	for _, i := range n.resealed {
		w := n.windows.of[i]
		dst = be.AppendUint64(be.AppendUint32(be.AppendUint32(dst, i), epochOf(w.key)), w.v)
		dst = append(dst, w.digest[:]...)
	}
	return dst
}

const markSize = 16

func (m completionMark) appendTo(dst []byte) []byte {
	return be.AppendUint64(be.AppendUint64(dst, m.note.Request()), uint64(m.ino))
}

// recordChange records the change that a journaled Tx has just made in the next batch.
func (j *journal) recordChange() {
	d := &j.draft
	if !d.on {
		return
	}
	for _, n := range d.nodes {
		d.rows = appendNode(d.rows, n)
	}
	for _, m := range d.marks {
		d.rows = m.appendTo(append(d.rows, itemMark))
	}
	j.next.changes = append(j.next.changes, j.shared.Put(handover.Change, d.rows))
	_ = j.fault.At("journal.recorded")
	for _, m := range d.marks {
		m.note.Made(m.ino)
	}
}

// recordCommand records the command of a batch before it is sent. The masters end a session that
// sends other bytes under the same number, so the next process cannot build the command again. The
// record supersedes all earlier records of changes, unless the masters refuse its cargo.
func (j *journal) recordCommand(b *batch, seq uint64, cmd *wire.Command) {
	if j.shared == nil {
		return
	}
	commit := cmd.GetCommit()
	b.command = j.shared.Alloc(3*4 + markSize*len(b.marks) + 8*(len(cmd.Held)+len(cmd.Keep)) + len(commit))
	body := be.AppendUint32(b.command.Body()[:0], uint32(len(b.marks)))
	for _, m := range b.marks {
		body = m.appendTo(body)
	}
	for _, list := range [...][]uint64{cmd.Held, cmd.Keep} {
		body = be.AppendUint32(body, uint32(len(list)))
		for _, ino := range list {
			body = be.AppendUint64(body, ino)
		}
	}
	copy(b.command.Body()[len(body):], commit)
	b.command.Init(commandSeq, seq)
	b.command.Init(commandAlone, handover.Flag(b.alone))
	b.command.Init(commandAfter, cmd.After)
	b.command.Init(commandHasCargo, handover.Flag(b.undo != nil))
	b.command.Show(handover.Command)
	_ = j.fault.At("journal.built")
}

// dropChangeRecords drops the records of a batch's transactions. The latest goes first: the others
// are still a state in which the volume has been.
func (b *batch) dropChangeRecords() {
	for i := range slices.Backward(b.changes) {
		b.changes[i].Drop()
	}
	b.changes = nil
}

// updateHandoverRecord updates the record of the lease on a directory. A lease has a record until
// the mount returns it. The words are the directory, whether the lease is a write lease, and
// whether other mounts have files open under it.
func (ls *leases) updateHandoverRecord(ino lcfs.Ino) {
	if ls.shared == nil {
		return
	}
	l, back, r := ls.held[ino], ls.returning[ino], ls.records[ino]
	write := handover.Flag(l != nil && l.write || back != nil && back.hasWriteLease(ino))
	_, isShared := ls.elsewhere[ino]
	switch {
	case l == nil && back == nil:
		r.Drop()
		delete(ls.records, ino)
	case r.Exists():
		r.Set(2, handover.Flag(isShared))
		r.Set(1, write)
	default:
		ls.records[ino] = ls.shared.Put(handover.Lease, nil, uint64(ino), write, handover.Flag(isShared))
	}
}

// dropEndedRecords drops the records of all leases that have ended.
func (ls *leases) dropEndedRecords() {
	for ino := range ls.records {
		ls.updateHandoverRecord(ino)
	}
}

// The words of a handover.Promise. Its body is the name.
const (
	promiseDir = iota
	promiseIno
	promiseTime
	promiseRequest
)

// Completes records a promise for the next process, as the change that a request must not repeat.
// at is the time of the link. Call it in the Tx of NewPromise.
func (p *Promise) Completes(note *handover.Note, at int64) {
	p.At = at
	p.record = p.v.journal.shared.Put(handover.Promise, []byte(p.Name), uint64(p.Dir), uint64(p.Ino), uint64(at),
		note.Request())
	note.Made(p.Ino)
}

// readRow reads a row of appendRow. The result does not share the record's memory.
func readRow[T any](r *fields.Reader, parse func([]byte) (T, error)) T {
	row, err := parse(bytes.Clone(r.Take(int(r.U32()))))
	if err != nil {
		r.Fail()
	}
	return row
}
