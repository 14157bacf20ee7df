package metadata

import (
	"context"
	"math"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	maxPromises  = 64                     // at once; link waits for the bytes of further files
	promisePause = 100 * time.Millisecond // none is given for so long after one that a change waited for
)

// Promise is a name that link has given to a file whose latest bytes are not durable yet. The
// program has its answer, and the name is made once they are, so no crash leaves a shorter file
// under it. Promises are kept in the order in which they were given.
//
// Changes become durable in the order in which they returned. So those that others can see wait
// until the promises before them are kept, and no further ones are given for a while: whoever links
// files then waits for their bytes himself. Bytes, and what happens to files without a name, do not
// wait. Those who look at the file, at its new name or through all names of the directory wait,
// too.
type Promise struct {
	v        *DB
	dir, ino lcfs.Ino
	name     string
	node     *Node           // of the file, as link found it
	nlink    uint32          // of the file, with the name
	given    uint64          // moment
	before   <-chan struct{} // closed when earlier promises are kept; nil: there are none
	done     chan struct{}   // closed when it is kept or broken; it is over then
	err      error           // why it was broken; after done
	over     bool
	last     bool // a change waits for it: no further one is given before it is over
}

// promises are those that are not kept yet, in their order. Guarded by Volume.mu.
type promises struct {
	list  []*Promise
	pause time.Time // none is given until then
}

// about returns a promise that has to be kept before tx may use an inode, nil if there is none.
func (ps *promises) about(tx *Tx, ino lcfs.Ino, n *Node) *Promise {
	if len(ps.list) == 0 || tx.bytes || tx.keeps != nil {
		return nil
	}
	for _, p := range ps.list {
		if p.ino == ino {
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

// of returns the promise of a name, nil if there is none.
func (ps *promises) of(tx *Tx, dir lcfs.Ino, name string) *Promise {
	for _, p := range ps.list {
		if p.dir == dir && p.name == name && p != tx.keeps {
			return p
		}
	}
	return nil
}

// in returns the last promise of a name in a directory that was given before a moment, nil if there
// is none.
func (ps *promises) in(dir lcfs.Ino, moment uint64) (last *Promise) {
	for _, p := range ps.list {
		if p.dir == dir && p.given < moment {
			last = p
		}
	}
	return last
}

// awaited has a Tx start again when the promise is over.
func (p *Promise) awaited(tx *Tx) error {
	return tx.fetch(func(ctx context.Context) error { return await(ctx, p.done) })
}

// ChangeUnseen is Change for what nobody else can see yet: files without a name, and promises.
func (v *DB) ChangeUnseen(ctx context.Context, fn func(*Tx) error) error {
	return v.run(ctx, &Tx{v: v, writes: true, unseen: true}, fn)
}

// NewPromise promises a free name of dir to n, and counts a handle on n, as Tx.Hold does: Keep has
// to follow. It is nil if link has to wait for the bytes, as where another mount works too: that
// one would have to wait.
func NewPromise(tx *Tx, dir *Node, name string, n *Node) *Promise {
	v, list := tx.v, tx.v.promises.list
	if !tx.journaled || !tx.Owns(dir) || !tx.Owns(n) || len(list) == maxPromises ||
		len(list) > 0 && list[len(list)-1].last || time.Now().Before(v.promises.pause) {
		return nil
	}
	p := &Promise{v: v, dir: dir.Rec.Ino, ino: n.Rec.Ino, name: name, node: n, nlink: n.Rec.Nlink + 1,
		given: v.tick(), done: make(chan struct{})}
	if len(list) > 0 {
		p.before = list[len(list)-1].done
	}
	v.promises.list = append(list, p)
	tx.Hold(n)
	return p
}

// Keep makes the name by fn, now that the file's bytes are durable, and ends the handle: gone is as
// from Volume.Close. If the bytes are lost, which err says, or fn fails, the promise is broken:
// Config.Losses and Config.Keep hear of it, as of other changes that are undone.
func (p *Promise) Keep(ctx context.Context, err error, fn func(*Tx) error) (gone bool) {
	if p.before != nil {
		<-p.before
	}
	v := p.v
	if err == nil {
		err = v.run(ctx, &Tx{v: v, writes: true, keeps: p}, func(tx *Tx) error {
			if p.over {
				return p.err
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
		p.broken(err, err)
		if lcfs.KindOf(err) != lcfs.Fenced { // else Reset does
			v.journal.undone.tell(v.journal.inFlight)
		}
	}
	return v.close(p.ino)
}

// Settled returns when no name is promised to an inode.
func Settled(ctx context.Context, v *DB, ino lcfs.Ino) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range v.promises.list {
		if p.ino == ino { // the only one: a second link waits for the first
			return v.unlocked(func() error { return await(ctx, p.done) })
		}
	}
	return nil
}

// end is called when the name is made, or never will be. Volume.mu is held.
func (p *Promise) end() {
	p.over = true
	ps := &p.v.promises
	ps.list = slices.DeleteFunc(ps.list, func(other *Promise) bool { return other == p })
	if p.last {
		ps.pause = time.Now().Add(promisePause)
	}
	close(p.done)
}

// broken ends a promise without making the name, and notes what programs had seen under it. undone
// is why for the journal. Volume.mu is held.
func (p *Promise) broken(why, undone error) {
	p.err = why
	p.end()
	j := p.v.journal
	j.log.Error("a file does not get its new name", "err", why, "inode", p.ino)
	for _, ino := range [...]lcfs.Ino{p.ino, p.dir} {
		j.losses.Add(ino, &lcfs.Error{Op: "link", Kind: lcfs.KindOf(why), Ino: p.ino, Err: why})
	}
	n := p.v.nodes[p.ino]
	if n == nil || n.gone { // forgotten, as a commit of its bytes was refused
		n = p.node
	}
	seen := *n
	seen.Rec.Nlink = p.nlink
	b := newBatch()
	b.sent = math.MaxUint64 // the file is as it was after all other changes
	b.touched = []*Node{&seen}
	b.names[nameKey{p.dir, p.name}] = change[meta.Dentry]{has: true,
		after: meta.Dentry{Parent: p.dir, Ino: p.ino, FID: n.Rec.FID, Type: uint8(n.Rec.Mode >> 12)}}
	j.undone.add(b, undone)
}

// await returns when the promises given so far are over, with the error of one that was broken.
// c.mu is not held while waiting.
func (ps *promises) await(ctx context.Context, c *cache) (broken error) {
	for _, p := range slices.Clone(ps.list) {
		if err := c.unlocked(func() error { return await(ctx, p.done) }); err != nil {
			return err
		}
		if p.err != nil {
			broken = p.err
		}
	}
	return broken
}
