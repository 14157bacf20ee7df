package metadata

import (
	"context"
	"math"
	"slices"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	maxPromises  = 64                     // at a time; beyond that, link waits for the bytes
	promisePause = 100 * time.Millisecond // without new promises, after a change had to wait for one
)

// Promise is a name that link has given to a file whose latest bytes are not durable yet. link has
// already returned, but the mount creates the name only once the bytes are durable. So no crash
// leaves a shorter file under the name. Promises are kept in the order in which they were given.
//
// Changes must become durable in the order in which they returned. So a change that other programs
// can see waits until all earlier promises are kept. The mount then gives no promises for a while,
// and link waits for the bytes itself. Commits of file data and changes to files without a name do
// not wait. An operation also waits if it uses the file, looks up the new name or lists the
// directory.
type Promise struct {
	Dir, Ino lcfs.Ino
	Name     string
	At       int64 // the time of the link

	record handover.Record
	v      *DB
	node   *Node           // of the file, as link found it
	nlink  uint32          // of the file, with the name
	given  uint64          // moment of the promise
	before <-chan struct{} // closed when earlier promises are kept; nil: there are none
	done   chan struct{}   // closed when the promise is kept or broken
	err    error           // why the promise was broken; valid after done
	over   bool
	last   bool // a change waits for this promise: no new promise until it is over
}

// promises holds the outstanding promises, in order. Guarded by DB.mu.
type promises struct {
	list  []*Promise
	pause time.Time // no new promise until then
}

// promiseToAwait returns a promise that has to be kept before tx may use an inode, nil if there is
// none.
func (ps *promises) promiseToAwait(tx *Tx, ino lcfs.Ino, n *Node) *Promise {
	if len(ps.list) == 0 || tx.bytes || tx.keeps != nil {
		return nil
	}
	for _, p := range ps.list {
		if p.Ino == ino {
			return p
		}
	}
	if !tx.writes || tx.unseen || n != nil && n.Rec.Nlink == 0 && n.Rec.Flags&FlagUnnamed != 0 {
		return nil
	}
	p := ps.list[len(ps.list)-1]
	p.last = true
	return p
}

// findByName returns the promise of a name, nil if there is none.
func (ps *promises) findByName(tx *Tx, dir lcfs.Ino, name string) *Promise {
	for _, p := range ps.list {
		if p.Dir == dir && p.Name == name && p != tx.keeps {
			return p
		}
	}
	return nil
}

// lastInDir returns the last promise of a name in a directory that was given before a moment, nil
// if there is none.
func (ps *promises) lastInDir(dir lcfs.Ino, moment uint64) (last *Promise) {
	for _, p := range ps.list {
		if p.Dir == dir && p.given < moment {
			last = p
		}
	}
	return last
}

// restartTxWhenOver makes a Tx start again when the promise is over.
func (p *Promise) restartTxWhenOver(tx *Tx) error {
	return tx.requestFetch(func(ctx context.Context) error { return awaitUpload(ctx, p.done) })
}

// ChangeUnseen is like Change, for changes that no other program can see yet: files without a name,
// and promises. It does not wait for promises about other inodes.
func (v *DB) ChangeUnseen(ctx context.Context, fn func(*Tx) error) error {
	return v.runTx(ctx, &Tx{v: v, writes: true, unseen: true}, fn)
}

// PromiseName promises n a free name in dir, and counts a handle on n as Tx.Hold does. The caller
// must call Keep later. PromiseName returns nil if link must wait for the bytes. That is so, for
// example, without write leases: other mounts would have to wait for the promise.
func (tx *Tx) PromiseName(dir *Node, name string, n *Node) *Promise {
	v, list := tx.v, tx.v.promises.list
	if !tx.journaled || !tx.Owns(dir) || !tx.Owns(n) || len(list) == maxPromises ||
		len(list) > 0 && list[len(list)-1].last || time.Now().Before(v.promises.pause) {
		return nil
	}
	p := &Promise{v: v, Dir: dir.Rec.Ino, Ino: n.Rec.Ino, Name: name, node: n, nlink: n.Rec.Nlink + 1}
	v.promises.add(p)
	tx.Hold(n)
	return p
}

func (ps *promises) add(p *Promise) {
	p.given, p.done = p.v.advanceClock(), make(chan struct{})
	if len(ps.list) > 0 {
		p.before = ps.list[len(ps.list)-1].done
	}
	ps.list = append(ps.list, p)
}

// Keep runs fn to create the name, now that the file's bytes are durable, and releases the handle.
// gone is the result of DB.Close. err is not nil if the bytes are lost. In that case, or if fn
// fails, the promise is broken: Config.Losses and Config.Keep receive it like any other lost
// change.
func (p *Promise) Keep(ctx context.Context, err error, fn func(*Tx) error) (gone bool) {
	if p.before != nil {
		<-p.before
	}
	v := p.v
	if err == nil {
		err = v.runTx(ctx, &Tx{v: v, writes: true, keeps: p}, func(tx *Tx) error {
			if p.over {
				return p.err
			}
			if o := &v.journal.order; p.given < o.refusedAt { // the name must not outlast earlier changes
				return o.refusal
			}
			return fn(tx)
		})
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case p.over: // the session has ended
	case err == nil:
		p.end()
	default:
		p.abandon(err, err)
		if lcfs.KindOf(err) != lcfs.Fenced { // after Fenced, Reset hands over the lost changes
			v.journal.lost.deliverIfSettled(v.journal.inFlight)
		}
	}
	return v.closeHandle(p.Ino)
}

// AwaitPromise waits until an inode has no promised name.
func (v *DB) AwaitPromise(ctx context.Context, ino lcfs.Ino) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range v.promises.list {
		if p.Ino == ino { // an inode has at most one promise: a second link waits for the first
			return v.runUnlocked(func() error { return awaitUpload(ctx, p.done) })
		}
	}
	return nil
}

// end removes a promise that is kept or broken. DB.mu is held.
func (p *Promise) end() {
	p.over = true
	p.record.Drop()
	ps := &p.v.promises
	ps.list = slices.DeleteFunc(ps.list, func(other *Promise) bool { return other == p })
	if p.last {
		ps.pause = time.Now().Add(promisePause)
	}
	close(p.done)
}

// abandon ends a promise without creating the name, and records the file as programs saw it under
// the name. reason is the error that the journal gets. DB.mu is held.
func (p *Promise) abandon(why, reason error) {
	p.err = why
	j := p.v.journal
	j.log.Error("a file does not get its new name", "err", why, "inode", p.Ino)
	for _, ino := range [...]lcfs.Ino{p.Ino, p.Dir} {
		j.losses.Add(ino, &lcfs.Error{Op: "link", Kind: lcfs.KindOf(why), Ino: p.Ino, Err: why})
	}
	p.end()
	j.lost.add(p.asBatch(), reason)
}

// asBatch returns a batch that only describes the promised name. DB.mu is held.
func (p *Promise) asBatch() *batch {
	n := p.v.nodes[p.Ino]
	if n == nil || n.gone { // dropped, because a commit of its bytes was refused
		n = p.node
	}
	seen := *n
	seen.Rec.Nlink = p.nlink
	b := newBatch()
	b.sent = math.MaxUint64 // sorts last: seen includes all other changes
	b.touched, b.inherited = []*Node{&seen}, n.Rec.FID == lcfs.FID{}
	b.names[nameKey{p.Dir, p.Name}] = change[meta.Dentry]{has: true,
		after: meta.Dentry{Parent: p.Dir, Ino: p.Ino, FID: n.Rec.FID, Type: uint8(n.Rec.Mode >> 12)}}
	return b
}

// awaitAll waits until all promises given so far are over. If one was broken, awaitAll returns its
// error. c.mu is not held while waiting.
func (ps *promises) awaitAll(ctx context.Context, c *cache) (broken error) {
	for _, p := range slices.Clone(ps.list) {
		if err := c.runUnlocked(func() error { return awaitUpload(ctx, p.done) }); err != nil {
			return err
		}
		if p.err != nil {
			broken = p.err
		}
	}
	return broken
}
