package metadata

import (
	"context"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// open is an inode that has handles.
type open struct {
	handles int
	fid     lcfs.FID // zero: not known yet
	// the inode had a name, or another handle, when there were some already: nothing of it is lost
	firm bool
	dir  lcfs.Ino // whose lease covers it; 0: not known, then told is set
	told bool     // the master knows that this mount has it open
	// of an inode without handles: what the master has to answer before it is told so
	last    *batch
	doubted bool // it had a name when a session ended, and nobody has looked since; see opens.doubt
}

// opens are the inodes that have handles, or of whose end the master has yet to hear. Guarded by
// Volume.mu.
type opens map[lcfs.Ino]*open

func (s opens) handles(ino lcfs.Ino) int {
	if o := s[ino]; o != nil {
		return o.handles
	}
	return 0
}

// hold counts a handle. n is the inode, nil if it is not in memory.
func (s opens) hold(ino lcfs.Ino, n *Node) *open {
	o := s[ino]
	if o == nil {
		o = &open{}
		s[ino] = o
	}
	if n != nil && !n.gone {
		o.fid = n.Rec.FID
	}
	o.handles++
	return o
}

// doubt is called when a session has ended. Until the masters hear of the next one, others may
// work on what is open here as if it were not: who removes a file then throws away what it has
// not written yet, even if the masters keep the rest because this mount is back. So whoever had a
// name then and has none now is gone. Run looks soon: what is removed later stays for those that
// have it open.
func (s opens) doubt(nodes map[lcfs.Ino]*Node) {
	for ino, o := range s {
		if n := nodes[ino]; n == nil || n.Rec.Nlink > 0 {
			o.doubted = true
		}
	}
}

// survives reports whether an inode as it is now is still what this mount has open.
func (s opens) survives(n *Node) bool {
	o := s[n.Rec.Ino]
	if o != nil && n.Rec.Nlink > 0 {
		o.doubted = false
	}
	return o == nil || !o.doubted
}

// within lists those that are covered by leases on dirs. The caller tells the master of them.
func (s opens) within(dirs map[lcfs.Ino]struct{}) []lcfs.Ino {
	var list []lcfs.Ino
	for ino, o := range s {
		if covers(dirs, o.dir) {
			o.told = true
			list = append(list, ino)
		}
	}
	return list
}

// recheckOpensOn looks at what is doubted after each end of a session, until ctx ends.
func (v *DB) recheckOpensOn(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.renewed:
			v.recheckOpens(ctx)
		}
	}
}

func (v *DB) recheckOpens(ctx context.Context) {
	var list []lcfs.Ino
	v.mu.Lock()
	for ino, o := range v.opens {
		if o.doubted {
			list = append(list, ino)
		}
	}
	v.mu.Unlock()
	_ = v.View(ctx, func(tx *Tx) error { // an error is for those who use the files
		if err := tx.Inodes(list); err != nil {
			return err
		}
		for _, ino := range list {
			if _, err := tx.Inode(ino); err != nil && lcfs.KindOf(err) != lcfs.Stale {
				return err
			}
		}
		return nil
	})
}

// Open counts a handle on an inode. Without a lease on it the master is told, so that it keeps the
// inode when its last name goes. Kind Stale if that has happened already: somebody was faster than
// the program that wants to open it.
func (v *DB) Open(ctx context.Context, ino lcfs.Ino) error {
	v.mu.Lock()
	o := v.opens.hold(ino, v.nodes[ino])
	leased, tx := false, &Tx{v: v}
	if n := v.nodes[ino]; n != nil && !n.gone {
		o.dir = n.Rec.Home()
		leased = v.leases.keeps(n) && tx.current(n)
	}
	if leased || o.told && o.firm {
		defer v.mu.Unlock()
		err := v.confirm(ino)
		if err != nil {
			v.close(ino)
		}
		return err
	}
	o.told = true
	v.mu.Unlock()
	told := make(chan error, 1)
	go func() { told <- v.tell(ino) }()
	select {
	case err := <-told:
		if err != nil {
			v.Close(ino)
		}
		return err
	case <-ctx.Done():
		go func() { // not before: the master would hear of the end first
			<-told
			v.Close(ino)
		}()
		return lcfs.E("open", lcfs.Interrupted, ctx.Err())
	}
}

// confirm ends the opening of a handle. If the inode had neither name nor handle before, nothing
// that was written to it is left, and the error has Kind Stale. mu is held.
func (v *DB) confirm(ino lcfs.Ino) error {
	n, o := v.nodes[ino], v.opens[ino]
	if n != nil && !n.gone && n.Rec.Nlink == 0 && !o.firm {
		return &lcfs.Error{Op: "open", Kind: lcfs.Stale, Ino: ino}
	}
	o.firm = true
	return nil
}

// tell has the master note that this mount has an inode open. One that was made under a lease which
// has ended since may still be on its way there, and a question overtakes it.
func (v *DB) tell(ino lcfs.Ino) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	ctx := context.Background()
	for n := v.nodes[ino]; n != nil && n.told == 0 && n.batch != nil; n = v.nodes[ino] {
		if err := v.journal.await(ctx, n.batch); err != nil {
			return err
		}
	}
	var rows *wire.Rows
	var at uint64
	err := v.unlocked(func() (err error) {
		rows, at, err = v.fetch.get(ctx, &wire.Get{Inodes: []uint64{uint64(ino)}, Open: true})
		return err
	})
	if err != nil {
		return err
	}
	if err := v.install(rows, at, nil); err != nil {
		return err
	}
	if len(rows.Inodes) == 0 {
		return &lcfs.Error{Op: "open", Kind: lcfs.Stale, Ino: ino}
	}
	v.opens[ino].firm = true
	return nil
}

// Close ends what Open began. It reports whether the inode is gone with it: no handle and no name
// is left.
func (v *DB) Close(ino lcfs.Ino) (gone bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.close(ino)
}

// close is Close. The master frees an inode without a name as soon as nobody has it open, whatever
// is on its way: so it hears of the end when it has answered all that was changed before, which
// may be a name. mu is held.
func (v *DB) close(ino lcfs.Ino) (gone bool) {
	o := v.opens[ino]
	if o.handles--; o.handles > 0 {
		return false
	}
	o.firm = false
	n := v.nodes[ino]
	gone = n != nil && !n.gone && n.Rec.Nlink == 0
	if !gone && n != nil && !o.told {
		delete(v.opens, ino)
		return false
	}
	if n != nil && n.batch != nil && (n.Rec.V > 0 || !gone) {
		if o.last = n.batch; o.last == v.journal.next {
			v.journal.sendNext()
		}
		return gone
	}
	delete(v.opens, ino)
	v.master.Release(ino)
	return gone
}

// release tells the master of inodes that are not open any more, now that it has
// answered a batch.
func (j *journal) release(b *batch) {
	for _, n := range b.touched {
		if o := j.cache.opens[n.Rec.Ino]; o != nil && o.handles == 0 && o.last == b {
			delete(j.cache.opens, n.Rec.Ino)
			j.master.Release(n.Rec.Ino)
		}
	}
	for _, ino := range b.held {
		if j.cache.opens[lcfs.Ino(ino)] == nil {
			// it may have heard of their end before the command, which came twice
			j.master.Release(lcfs.Ino(ino))
		}
	}
}
