package metadata

import (
	"context"
	"time"

	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// openInode is an inode that has handles.
type openInode struct {
	handles int
	fid     lcfs.FID // zero: not known yet
	// the inode had a name or another handle while it was open, so none of its data was dropped
	firm bool
	dir  lcfs.Ino // the directory whose lease covers the inode; 0: unknown, and told is set
	told bool     // the masters know that this mount has the inode open
	// after the last handle: the batch that the masters must answer before they hear of the close
	last    *batch
	doubted bool // the inode had a name when a session ended, and is not rechecked yet; see markForRecheck

	kernel    *kernelHold     // nil unless one of the handles is the kernel's
	accepted  acceptedWrites  // see ProjectOfWrite
	place     namePlace       // see placeOf
	searched  bool            // see findPlace
	ruleAsked time.Time       // see CompressionRule
	record    handover.Record // of accepted and doubted; see inherit.go
}

// openInodes holds the inodes that have handles, or whose close the masters have yet to hear of.
// Guarded by DB.mu.
type openInodes map[lcfs.Ino]*openInode

func (s openInodes) handleCount(ino lcfs.Ino) int {
	if o := s[ino]; o != nil {
		return o.handles
	}
	return 0
}

// preventsFreeing reports whether a handle keeps the masters from freeing an inode. A handle whose
// Open is still under way does not.
func (s openInodes) preventsFreeing(ino lcfs.Ino) bool {
	o := s[ino]
	return o != nil && o.firm
}

// addHandle counts a handle. n is the inode, nil if it is not in memory.
func (s openInodes) addHandle(ino lcfs.Ino, n *Node) *openInode {
	o := s[ino]
	if o == nil {
		o = &openInode{}
		s[ino] = o
	}
	if n != nil && !n.gone {
		o.fid = n.Rec.FID
	}
	o.handles++
	return o
}

// removeUnused removes an inode that has no handle left.
func (s openInodes) removeUnused(ino lcfs.Ino) {
	s[ino].record.Drop()
	delete(s, ino)
}

// markForRecheck marks the open inodes when a session has ended. Until the masters know the next
// session, other mounts treat these inodes as closed. A mount that removes such a file drops its
// own unwritten data, even if the masters keep the rest because this mount is back. So an inode
// counts as gone if it had a name at the end of the session and has none now. Run rechecks soon,
// because a file that is removed later must stay usable through its open handles.
func (s openInodes) markForRecheck(nodes map[lcfs.Ino]*Node, shared *handover.Memory) {
	for ino, o := range s {
		if n := nodes[ino]; n == nil || n.Rec.Nlink > 0 {
			o.doubted = true
			o.recordForHandover(shared, ino)
		}
	}
}

// handlesStayValid reports whether the open handles of n are still valid; see markForRecheck.
func (s openInodes) handlesStayValid(n *Node) bool {
	o := s[n.Rec.Ino]
	if o != nil && o.doubted && n.Rec.Nlink > 0 {
		o.doubted = false
		o.record.Set(openDoubted, 0)
	}
	return o == nil || !o.doubted
}

// coveredByLeases returns the open inodes that leases on dirs cover. The caller reports them to the
// masters.
func (s openInodes) coveredByLeases(dirs map[lcfs.Ino]struct{}) []lcfs.Ino {
	var list []lcfs.Ino
	for ino, o := range s {
		if leasesCoverHome(dirs, o.dir) {
			o.told = true
			list = append(list, ino)
		}
	}
	return list
}

// runOpenRechecks rechecks the doubted inodes after each end of a session, until ctx ends.
func (v *DB) runOpenRechecks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.sessionEnded:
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
	_ = v.View(ctx, func(tx *Tx) error { // programs that use the files will get any error
		return tx.EachInode(list, func(*Node) error { return nil }) // Tx.Inode does the check
	})
}

// Open counts a handle on an inode. If no lease covers the inode, Open tells the masters, so that
// they keep the inode after its last name is removed. Kind Stale if the last name is already gone,
// and no mount has a handle.
func (v *DB) Open(ctx context.Context, ino lcfs.Ino) error {
	v.mu.Lock()
	if v.opens.kernelHold(ino).isRemovalRefused() {
		v.releaseKernelHold(ino)
	}
	o := v.opens.addHandle(ino, v.nodes[ino])
	leased, tx := false, &Tx{v: v}
	if n := v.nodes[ino]; n != nil && !n.gone {
		o.dir = n.Rec.Home()
		// only the masters know whether another mount keeps an inode without a name
		isOwnRemoval := n.batch != nil && !v.leases.isOpenElsewhere(n)
		isKnown := n.Rec.Nlink > 0 || o.firm || isOwnRemoval
		leased = isKnown && v.leases.hasAnyLease(n) && tx.isCurrent(n)
	}
	if leased || o.told && o.firm {
		defer v.mu.Unlock()
		err := v.confirmOpen(ino)
		if err != nil {
			v.closeHandle(ino)
		}
		return err
	}
	o.told = true
	v.mu.Unlock()
	told := make(chan error, 1)
	go func() { told <- v.reportOpen(ino) }()
	select {
	case err := <-told:
		if err != nil {
			v.Close(ino)
		}
		return err
	case <-ctx.Done():
		go func() { // close only after reportOpen: otherwise the masters would hear of the close first
			<-told
			v.Close(ino)
		}()
		return lcfs.E("open", lcfs.Interrupted, ctx.Err())
	}
}

// IsOpen reports whether this mount has a handle on an inode.
func (v *DB) IsOpen(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.opens.handleCount(ino) > 0
}

// confirmOpen completes the opening of a handle. If the inode had neither a name nor a handle
// before, its data is gone, and the error has Kind Stale. mu is held.
func (v *DB) confirmOpen(ino lcfs.Ino) error {
	n, o := v.nodes[ino], v.opens[ino]
	if n != nil && !n.gone && n.Rec.Nlink == 0 && !o.firm {
		return &lcfs.Error{Op: "open", Kind: lcfs.Stale, Ino: ino}
	}
	o.firm = true
	return nil
}

// reportOpen reports to the masters that this mount has an inode open. It first waits for the
// commit of an inode that was created under a lease that has ended since, because the request could
// overtake that commit.
func (v *DB) reportOpen(ino lcfs.Ino) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	ctx := context.Background()
	for n := v.nodes[ino]; n != nil && n.told == 0 && n.batch != nil; n = v.nodes[ino] {
		if err := v.journal.awaitBatch(ctx, n.batch); err != nil {
			return err
		}
	}
	var rows *wire.Rows
	var at uint64
	err := v.runUnlocked(func() (err error) {
		rows, at, err = v.fetch.getRows(ctx, &wire.Get{Inodes: []uint64{uint64(ino)}, Open: true})
		return err
	})
	if err != nil {
		return err
	}
	if err := v.installInodes(rows, at, nil); err != nil {
		return err
	}
	if len(rows.Inodes) == 0 {
		return &lcfs.Error{Op: "open", Kind: lcfs.Stale, Ino: ino}
	}
	v.opens[ino].firm = true
	return nil
}

// Close releases a handle of Open or Tx.Hold. It reports whether the inode is now gone, with no
// handle and no name left.
func (v *DB) Close(ino lcfs.Ino) (gone bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.closeHandle(ino)
}

// closeHandle is Close with mu held. The masters free an inode without a name as soon as no mount
// has it open, regardless of changes in flight. Such a change may give the inode a name, so the
// mount reports the close only after the masters have answered all earlier changes of the inode.
func (v *DB) closeHandle(ino lcfs.Ino) (gone bool) {
	o := v.opens[ino]
	if o.handles--; o.handles > 0 {
		v.expectFreedRoom(ino)
		return false
	}
	o.firm = false
	n := v.nodes[ino]
	gone = n != nil && !n.gone && n.Rec.Nlink == 0
	if n != nil && !o.told { // if the inode is gone, the batch that removes it is still unsent
		v.opens.removeUnused(ino)
		return gone
	}
	if n != nil && n.batch != nil && (n.Rec.V > 0 || !gone) {
		if o.last = n.batch; o.last == v.journal.next {
			v.journal.sendNextBatch()
		}
		return gone
	}
	v.opens.removeUnused(ino)
	v.master.Release(ino)
	return gone
}

// reportDeferredCloses reports the closes that waited for the masters' answer to a batch.
func (j *journal) reportDeferredCloses(b *batch) {
	for _, n := range b.touched {
		if o := j.cache.opens[n.Rec.Ino]; o != nil && o.handles == 0 && o.last == b {
			j.cache.opens.removeUnused(n.Rec.Ino)
			j.master.Release(n.Rec.Ino)
		}
	}
	for _, ino := range b.held {
		if j.cache.opens[lcfs.Ino(ino)] == nil {
			// if the command was sent twice, the masters may have heard of the close before it
			j.master.Release(lcfs.Ino(ino))
		}
	}
}
