package metadata

import (
	"bytes"
	"errors"
	"slices"

	"lcfs/internal/handover"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// inheritance tracks the pending changes of the previous process. The cache knows nothing of them,
// so no row may be read before the masters have answered them all.
type inheritance struct {
	left    int           // batches without an answer; guarded by DB.mu
	settled chan struct{} // closed when left is 0; nil: nothing was inherited
	// The batches' inodes count as open until then. The previous process may have closed a file
	// without a name while the change that names it was pending; see DB.closeHandle.
	held []lcfs.Ino
}

// Resend sends a command again under its own number; see session.Session.Resend.
type Resend func(*wire.Command, func(*wire.Result, error))

var errRecord = errors.New("the record of a pending change is damaged")

// Inherit takes over the leases, the pending changes, the promises and the kernel's holds of the
// previous process. Call it before any other use of v, and before the session says hello. The
// caller must keep the promises.
func (v *DB) Inherit(resend Resend) ([]*Promise, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	j := v.journal
	v.leases.inheritFromRecords(v.advanceClock())
	for dir, l := range v.leases.held { // some may have come with a prefetch
		v.fetch.spares.watchLease(dir, l, func() bool { return l.used || !v.fetch.isFar() })
	}
	v.inheritKernelHolds()
	var last *batch // of the last command
	for _, r := range j.shared.Inherited(handover.Command) {
		b, cmd, err := j.readCommand(r)
		if err != nil {
			return nil, err
		}
		last = b
		j.adoptInheritedBatch(b)
		if j.trackInFlight(b); !b.alone {
			j.order.appendBatch(b, cmd.Seq)
		}
		resend(cmd, func(r *wire.Result, err error) { j.handleAnswer(b, r, err) })
	}
	if err := j.inheritChanges(last); err != nil {
		return nil, err
	}
	return v.inheritPromises(), nil
}

// inheritChanges sends the changes that are in no command. last is the batch of the last command,
// or nil. No change follows a command with cargo, so then all changes are its own.
func (j *journal) inheritChanges(last *batch) error {
	hasCargo := last != nil && last.command.Word(commandHasCargo) != 0
	next, nodes := newBatch(), map[lcfs.Ino]*Node{}
	for _, r := range j.shared.Inherited(handover.Change) {
		isSuperseded := last != nil && !hasCargo && r.Order() < last.command.Order()
		if isSuperseded {
			r.Drop()
		} else if err := j.readChange(next, nodes, r); err != nil {
			return err
		}
	}
	if hasCargo {
		last.withoutCargo = next
	} else if !next.isEmpty() {
		j.adoptInheritedBatch(next)
		j.sendBatch(next, j.master.Queue)
	}
	return nil
}

// concludeInheritedCargo is concludeCargo for a batch of the previous process. After a refusal, it
// sends the changes alone, and returns true; b then ends with their answer. The bytes follow with
// the other inherited ones.
func (j *journal) concludeInheritedCargo(b *batch, err error) (isSentAgain bool) {
	changes := b.withoutCargo
	hasSessionEnded := b.lost || lcfs.KindOf(err) == lcfs.Fenced
	if err == nil || hasSessionEnded {
		changes.dropChangeRecords()
		return false
	}
	b.command.Drop() // the records of the changes count again
	j.order.last = nil
	if changes.isEmpty() {
		close(b.done)
	} else {
		changes.answered = func(err error) {
			b.err = err
			close(b.done)
		}
		j.adoptInheritedBatch(changes)
		j.sendBatch(changes, j.master.Submit)
	}
	j.noteInheritedAnswer()
	return true
}

// TakeoverSettled returns a channel that is closed once the masters have answered the pending
// changes of the previous process. It is nil if there were none.
func (v *DB) TakeoverSettled() <-chan struct{} { return v.journal.inherited.settled }

// Reopen counts a handle that the previous process had on an inode. fid may be zero. Call it before
// the session says hello, which reports the handle to the masters. DB.Close releases it.
func (v *DB) Reopen(ino lcfs.Ino, fid lcfs.FID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.opens.addInheritedHandle(ino, fid)
}

func (s openInodes) addInheritedHandle(ino lcfs.Ino, fid lcfs.FID) *openInode {
	o := s.addHandle(ino, nil)
	o.told, o.firm = true, true
	if fid != (lcfs.FID{}) {
		o.fid = fid
	}
	return o
}

// The words of a handover.Open.
const (
	openIno = iota
	openDoubted
	openProject // the fields of accepted
	openSome
	openMixed
)

// recordForHandover records the fields of o that the next process cannot find out.
func (o *openInode) recordForHandover(shared *handover.Memory, ino lcfs.Ino) {
	a := o.accepted
	o.record.Replace(shared.Put(handover.Open, nil, uint64(ino), handover.Flag(o.doubted), uint64(a.project),
		handover.Flag(a.some), handover.Flag(a.mixed)))
}

// InheritOpens takes over what the previous process knew of its open inodes. Call it after each
// Reopen, and before the session says hello. The commit of inherited bytes needs to know the
// project that has accepted them, so each file for which dirty is true gets a further handle. The
// caller closes the returned files after it has flushed them.
func (v *DB) InheritOpens(dirty func(lcfs.Ino) bool) (held []lcfs.Ino) {
	for _, r := range v.journal.shared.Inherited(handover.Open) { // oldest first
		ino := lcfs.Ino(r.Word(openIno))
		holds := dirty(ino) // without mu, as package filedata commits under its own locks
		v.mu.Lock()
		if holds {
			v.opens.addInheritedHandle(ino, lcfs.FID{})
			held = append(held, ino)
		}
		if o := v.opens[ino]; o == nil {
			r.Drop()
		} else {
			o.record.Replace(r)
			o.accepted = acceptedWrites{lcfs.ProjectID(r.Word(openProject)),
				r.Word(openSome) != 0, r.Word(openMixed) != 0}
			if o.doubted = r.Word(openDoubted) != 0; o.doubted {
				v.scheduleOpenRecheck()
			}
		}
		v.mu.Unlock()
	}
	return held
}

func (ls *leases) inheritFromRecords(at uint64) {
	for _, r := range ls.shared.Inherited(handover.Lease) {
		ino := lcfs.Ino(r.Word(0))
		ls.records[ino] = r
		ls.held[ino] = inheritedLease(ino, r.Word(1) != 0, at)
		if r.Word(2) != 0 {
			ls.elsewhere[ino] = openElsewhere{isUnknown: true}
		}
	}
	if whole := ls.held[lcfs.WholeVolume]; whole != nil { // the others have ended with its grant
		ls.held = map[lcfs.Ino]*lease{lcfs.WholeVolume: whole}
		ls.dropEndedRecords()
	}
}

// adoptInheritedBatch makes a batch part of the inheritance.
func (j *journal) adoptInheritedBatch(b *batch) {
	in := &j.inherited
	if in.left++; in.settled == nil {
		in.settled = make(chan struct{})
	}
	b.inherited = true
	for _, n := range b.touched {
		// The masters cannot tell the directory of an inode that they do not have yet.
		j.cache.opens.addInheritedHandle(n.Rec.Ino, n.Rec.FID).dir = n.Rec.Home()
		in.held = append(in.held, n.Rec.Ino)
	}
}

// noteInheritedAnswer is called when the masters have answered an inherited batch.
func (j *journal) noteInheritedAnswer() {
	in := &j.inherited
	if in.left--; in.left > 0 {
		return
	}
	var closed []lcfs.Ino
	for _, ino := range in.held {
		o := j.cache.opens[ino]
		if o.handles--; o.handles == 0 {
			j.cache.opens.removeUnused(ino)
			closed = append(closed, ino)
		}
	}
	if len(closed) > 0 {
		j.master.Release(closed...)
	}
	in.held = nil
	close(in.settled)
}

func (j *journal) readCompletionMark(r *fields.Reader) completionMark {
	return completionMark{j.shared.Note(r.U64()), lcfs.Ino(r.U64())}
}

func (j *journal) readCommand(record handover.Record) (*batch, *wire.Command, error) {
	b, cmd := newBatch(), &wire.Command{Seq: record.Word(commandSeq), After: record.Word(commandAfter)}
	b.command, b.alone = record, record.Word(commandAlone) != 0
	r := fields.Read(record.Body())
	for range r.Count(markSize) {
		m := j.readCompletionMark(&r)
		m.note.Sent(m.ino)
		b.marks = append(b.marks, m)
	}
	for _, list := range [...]*[]uint64{&cmd.Held, &cmd.Keep} {
		for range r.Count(8) {
			*list = append(*list, r.U64())
		}
	}
	rows := bytes.Clone(r.Rest())
	c, err := meta.ParseCommit(rows)
	if r.Failed() || lcfs.KindOf(err) != lcfs.Limit && err != nil {
		return nil, nil, errRecord
	}
	if err == nil { // otherwise the masters refuse the commit, as they would have before
		b.addRowsOfCommit(j.cache, c)
		b.keepInheritedVersions(j.cache, c)
	}
	b.held, cmd.Body = cmd.Held, &wire.Command_Commit{Commit: rows}
	return b, cmd, nil
}

// readChange adds the change in a record to a batch. nodes has the batch's nodes.
func (j *journal) readChange(b *batch, nodes map[lcfs.Ino]*Node, record handover.Record) error {
	b.changes = append(b.changes, record)
	r := fields.Read(record.Body())
	for !r.Failed() && !r.Done() {
		switch r.U8() {
		case itemNode:
			n, err := j.readNode(&r)
			if err != nil {
				return err
			}
			if earlier := nodes[n.Rec.Ino]; earlier != nil {
				*earlier = *n
			} else {
				nodes[n.Rec.Ino], b.touched = n, append(b.touched, n)
			}
		case itemName:
			b.putNameChange(lcfs.Ino(r.U64()), string(r.Bytes()),
				readRow(&r, meta.ParseDentry), readRow(&r, meta.ParseDentry))
		case itemExtent:
			add, ino, e := r.U8() != 0, lcfs.Ino(r.U64()), readRow(&r, meta.ParseExtent)
			b.putExtentChange(ino, &e, add)
		case itemXattr:
			had, row := r.U8() != 0, readRow(&r, meta.ParseXattr)
			if len(row.Value) == 0 { // a sealed value is never empty
				row.Value = nil
			}
			b.putXattrChange(row, had)
		case itemMark:
			if m := j.readCompletionMark(&r); !r.Failed() {
				m.note.Made(m.ino)
			}
		default:
			r.Fail()
		}
	}
	if r.Failed() {
		return errRecord
	}
	return nil
}

func (j *journal) readNode(r *fields.Reader) (n *Node, err error) {
	const windowSize = 4 + 4 + 8 + 32
	n = &Node{}
	n.setRecord(readRow(r, meta.ParseInode))
	n.told = n.Rec.V
	r.Fixed(n.sums.Rows[:])
	r.Fixed(n.sums.Xattrs[:])
	windows := r.Count(windowSize)
	if r.Failed() || windows > 0 && !n.Rec.IsFile() {
		return nil, errRecord
	}
	for range windows {
		i, w := r.U32(), &window{}
		if w.key, err = j.cache.ring.Keys(n.Rec.D, r.U32()); err != nil {
			return nil, err
		}
		w.v = r.U64()
		r.Fixed(w.digest[:])
		n.windows.of[i], n.resealed = w, append(n.resealed, i)
	}
	n.key, err = j.cache.ring.Keys(n.Rec.D, n.Rec.E)
	return n, err
}

func (v *DB) inheritPromises() []*Promise {
	shared := v.journal.shared
	for _, r := range shared.Inherited(handover.Promise) {
		p := &Promise{v: v, Dir: lcfs.Ino(r.Word(promiseDir)), Ino: lcfs.Ino(r.Word(promiseIno)),
			Name: string(r.Body()), At: int64(r.Word(promiseTime)), record: r, nlink: 1}
		p.node = &Node{Rec: meta.Inode{Ino: p.Ino, Mode: meta.TypeFile}} // without a FID
		v.promises.add(p)
		v.opens.addInheritedHandle(p.Ino, lcfs.FID{})
		shared.Note(r.Word(promiseRequest)).Made(p.Ino)
	}
	return slices.Clone(v.promises.list)
}
