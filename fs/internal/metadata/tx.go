package metadata

import (
	"context"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// Tx is one run of an operation. Its methods return errMiss when a row must be fetched first; the
// operation passes that error on.
type Tx struct {
	v      *DB
	writes bool
	peek   bool
	alone  bool // the change bypasses the journal, and the operation waits for the answer
	// These fields exempt the Tx from waiting for promises (journal_promise.go). bytes: the Tx
	// commits file data or only peeks. unseen: no other program can see its changes yet. keeps: the
	// promise that the Tx fulfils.
	bytes, unseen bool
	keeps         *Promise
	drops         lcfs.Ino // see ChangeAndDropBytes
	loadsCargo    bool     // the Tx adds the extents of carried files to their batch

	begin      uint64 // the moment at which the operation began, or began again
	strict     bool   // records read before begin are not trusted, unless a lease covers them
	floor      uint64 // records read before this moment are not trusted
	b          *batch
	journaled  bool // b is the journal's batch: write leases must cover all inodes that the Tx uses
	unleased   bool // the Tx bypasses the journal, as when it uses an inode without a write lease
	wrote      bool
	chunksDone bool
	held       lcfs.Ino                    // the inode passed to Hold, or 0
	used       int                         // number of inodes that Inode has returned
	kernel     time.Duration               // how long the kernel may cache all of these inodes
	miss       func(context.Context) error // fetches the missing row, or waits for it
	projects   projectWork
	contest    contest

	homes          []lcfs.Ino // of the changed inodes that the masters know
	hasAwaitedHold bool       // see awaitNextHold
	losingName     []lcfs.Ino // see KeepBytesForOthers
	heldForKernel  lcfs.Ino   // the inode to which this run has given a kernelHold, or 0
}

func (tx *Tx) beginAttempt() {
	v := tx.v
	tx.floor, tx.wrote, tx.miss, tx.b, tx.journaled, tx.held, tx.used = v.began.Load(), false, nil, nil, false, 0, 0
	if tx.heldForKernel != 0 { // the masters have refused the previous run
		v.releaseKernelHold(tx.heldForKernel)
		tx.heldForKernel = 0
	}
	if tx.strict {
		tx.floor = tx.begin
	}
	if !tx.writes {
		return
	}
	defer func() { v.journal.draft.begin(tx.journaled && v.journal.shared != nil) }()
	if tx.mayUseJournal() || v.journal.closed.cargo != nil { // no other Tx gets here beside a cargo
		if v.journal.next == nil {
			v.journal.next = newBatch()
		}
		tx.b, tx.journaled = v.journal.next, true
		return
	}
	v.journal.sendNextBatch() // the records in the journal's batch must not include this change
	tx.b = newBatch()
}

func (tx *Tx) mayUseJournal() bool { return !tx.alone && !tx.unleased && tx.v.journal.takesChanges() }

// runTxOnce runs fn once.
func runTxOnce(tx *Tx, fn func(*Tx) error) error {
	tx.beginAttempt()
	err := fn(tx)
	if err != nil && tx.miss == nil && tx.wrote {
		panic("metadata: an operation failed after its first write: " + err.Error())
	}
	return err
}

func (tx *Tx) requestFetch(fn func(context.Context) error) error {
	if tx.wrote {
		panic("metadata: read after a write that is not in memory")
	}
	if tx.miss == nil {
		tx.miss = fn
	}
	return errMiss
}

// BypassJournal makes the operation wait for the masters, as ChangeAndWait does. The Tx must not
// have written yet, and must return an error of this call, which starts it again.
func (tx *Tx) BypassJournal() error {
	if !tx.journaled {
		return nil
	}
	tx.unleased = true
	return tx.requestFetch(func(context.Context) error { return nil })
}

// Owns reports whether this mount holds a write lease on n, so that changes to n may be flushed
// later.
func (tx *Tx) Owns(n *Node) bool { return tx.v.leases.hasWriteLease(n) }

// OwnsAlone is like Owns, and also requires that no other mount competes for the lease.
func (tx *Tx) OwnsAlone(n *Node) bool {
	return tx.Owns(n) && !tx.v.leases.leaseCovering(n).isContested()
}

// Hidden reports whether no other mount can read n yet.
func (tx *Tx) Hidden(n *Node) bool { return tx.v.leases.excludesOtherMounts(n) }

// HiddenSince is like Hidden, and also requires that since a time of the masters.
func (tx *Tx) HiddenSince(n *Node, at int64) bool { return tx.v.leases.excludedOtherMountsAt(n, at) }

// noteKernelTrust notes how long the kernel may cache n.
func (tx *Tx) noteKernelTrust(n *Node) {
	if d := tx.v.leases.grantKernelCacheTime(n); tx.used == 0 || d < tx.kernel {
		tx.kernel = d
	}
	tx.used++
}

// KernelTrust returns how long the kernel may cache the inodes that this Tx has used. It returns 0
// for a change that bypasses the journal.
func (tx *Tx) KernelTrust() time.Duration {
	if tx.used == 0 || tx.writes && !tx.journaled {
		return 0
	}
	return max(0, min(tx.kernel, tx.v.master.Trust()))
}

// Inode returns the node of an inode. Kind Stale if it does not exist. For a Tx that writes, an
// inode without a name and without a handle does not exist: the masters may free it at any moment.
func (tx *Tx) Inode(ino lcfs.Ino) (*Node, error) {
	n := tx.v.nodes[ino]
	if n != nil && !n.gone {
		if err := tx.awaitNextHold(n.Rec.Home()); err != nil {
			return nil, err
		}
	}
	if ch := tx.v.changeToAwait(n); ch != nil && !tx.loadsCargo {
		return nil, tx.requestFetch(func(ctx context.Context) error { return awaitChannel(ctx, ch) })
	}
	if p := tx.v.promises.promiseToAwait(tx, ino, n); p != nil {
		return nil, p.restartTxWhenOver(tx)
	}
	if tx.journaled && n != nil && !n.gone && !tx.v.leases.hasWriteLease(n) {
		if tx.used == 0 { // an operation may only read further inodes, as rename does with ancestors
			if upgrade := tx.v.fetch.upgradeBeforeChange(n); upgrade != nil {
				return nil, tx.requestFetch(upgrade)
			}
		}
		return nil, tx.BypassJournal()
	}
	if !tx.isCurrent(n) {
		return nil, tx.requestFetch(func(ctx context.Context) error { return tx.v.fetch.fetchInode(ctx, ino) })
	}
	n.used = true
	if n.gone || !tx.v.opens.handlesStayValid(n) || tx.writes && n.Rec.Nlink == 0 && !tx.v.opens.preventsFreeing(ino) {
		return nil, &lcfs.Error{Op: "find", Kind: lcfs.Stale, Ino: ino}
	}
	if tx.contest.fetches >= unwatchedFetches && !tx.v.leases.hasAnyLease(n) {
		tx.contest.watchInode(n)
	}
	tx.noteKernelTrust(n)
	return n, nil
}

// isCurrent reports whether the cached record of n can be trusted.
func (tx *Tx) isCurrent(n *Node) bool {
	if n == nil || n.batch != nil {
		return n != nil
	}
	l, isFresh := tx.v.leases.leaseCovering(n), n.checked >= tx.floor
	switch {
	case l == nil:
		return isFresh
	case tx.v.mayBeFreed(n):
		return isFresh && l.vouchesFor(n)
	}
	return l.vouchesFor(n)
}

// mayBeFreed reports whether the masters may free n at any moment. They recall no lease for that.
func (c *cache) mayBeFreed(n *Node) bool {
	return !n.gone && n.Rec.Nlink == 0 && !c.opens.preventsFreeing(n.Rec.Ino)
}

// Inodes fetches many inodes with few requests. An inode that does not exist is no error.
func (tx *Tx) Inodes(inos []lcfs.Ino) error {
	var missing []lcfs.Ino
	for _, ino := range inos {
		if n := tx.v.nodes[ino]; !tx.isCurrent(n) && tx.v.changeToAwait(n) == nil {
			// pending inodes are left out: Inode waits for them
			missing = append(missing, ino)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return tx.requestFetch(func(ctx context.Context) error { return tx.v.fetch.fetchInodes(ctx, missing...) })
}

// EachInode fetches many inodes with few requests, and calls each for every one that exists.
func (tx *Tx) EachInode(inos []lcfs.Ino, each func(*Node) error) error {
	if err := tx.Inodes(inos); err != nil {
		return err
	}
	for _, ino := range inos {
		n, err := tx.Inode(ino)
		if err == nil {
			err = each(n)
		}
		if err != nil && lcfs.KindOf(err) != lcfs.Stale {
			return err
		}
	}
	return nil
}

// Dir is like Inode, for a directory. Kind NotDir if the inode is no directory.
func (tx *Tx) Dir(ino lcfs.Ino) (*Node, error) {
	n, err := tx.Inode(ino)
	if err != nil {
		return nil, err
	}
	if !n.Rec.IsDir() {
		return nil, &lcfs.Error{Op: "find", Kind: lcfs.NotDir, Ino: ino}
	}
	return n, nil
}

// Resolve returns a directory and the inode under a name in it. child is nil if the name does not
// exist.
func (tx *Tx) Resolve(parent lcfs.Ino, name string) (dir, child *Node, err error) {
	v := tx.v
	if p := v.promises.findByName(tx, parent, name); p != nil {
		return nil, nil, p.restartTxWhenOver(tx)
	}
	if err := tx.awaitNextHold(parent); err != nil {
		return nil, nil, err
	}
	v.fetch.enterDir(parent, false)
	ask := func(ctx context.Context) error { return v.fetch.fetchNames(ctx, parent, name) }
	if d := v.nodes[parent]; d != nil && !d.gone && v.changeToAwait(d) == nil && (d.loose || !tx.isCurrent(d)) {
		return nil, nil, tx.requestFetch(ask) // one request for the directory, the name and the inode
	}
	dir, err = tx.Dir(parent)
	if err != nil {
		return nil, nil, err
	}
	e, ok := dir.names[name]
	if !ok && !dir.isKnownAbsent(name) {
		return nil, nil, tx.requestFetch(ask)
	}
	if e.Ino == 0 {
		return dir, nil, nil
	}
	if c := v.nodes[e.Ino]; c == nil || v.changeToAwait(c) == nil && (c.gone || !tx.isCurrent(c)) {
		return nil, nil, tx.requestChild(dir, e.Ino, ask)
	}
	child, err = tx.Inode(e.Ino)
	if err != nil {
		return nil, nil, err
	}
	if child.Rec.FID != e.FID {
		return nil, nil, &lcfs.Error{Op: "find", Kind: lcfs.Corrupt, Ino: e.Ino}
	}
	child.notePlace(parent, dir.Rec.FID)
	dir.ahead.found++
	if dir.inOrder.isTriggeredBy(e.Ino) {
		select {
		case v.fetch.dirsToPrefetch <- parent:
		default:
		}
	}
	return dir, child, nil
}

// requestChild fetches the inode under a cached name. ask fetches the name, too, which may have
// gone with the inode.
func (tx *Tx) requestChild(dir *Node, ino lcfs.Ino, ask func(context.Context) error) error {
	v, hasFormerLease := tx.v, false
	if c := v.nodes[ino]; c != nil && !c.gone {
		if err := tx.awaitNextHold(c.Rec.Home()); err != nil {
			return err
		}
		hasFormerLease = v.leases.former[c.Rec.Home()] != nil
	}
	if o := &dir.inOrder; o.coming != nil && ino <= o.last {
		come := o.coming
		return tx.requestFetch(func(ctx context.Context) error { return awaitChannel(ctx, come) })
	}
	if hasFormerLease && v.leases.hasAnyLease(dir) {
		return tx.requestFetch(func(ctx context.Context) error { return v.fetch.fetchInode(ctx, ino) })
	}
	return tx.requestFetch(ask)
}

// Present resolves many names of a directory with few requests. For every name that still exists,
// it calls each with the index in list and the node. During that call, KernelTrust refers to that
// name alone.
func (tx *Tx) Present(parent lcfs.Ino, list []Entry, each func(int, *Node) error) error {
	v := tx.v
	ask := func(ctx context.Context) error {
		all := make([]string, len(list))
		for i, e := range list {
			all[i] = e.Name
		}
		return v.fetch.fetchNames(ctx, parent, all...)
	}
	if d := v.nodes[parent]; d != nil && !d.gone && v.changeToAwait(d) == nil && (d.loose || !tx.isCurrent(d)) {
		return tx.requestFetch(ask)
	}
	dir, err := tx.Dir(parent)
	if err != nil {
		return err
	}
	for _, e := range list {
		now, ok := dir.names[e.Name]
		if !ok && !dir.isKnownAbsent(e.Name) {
			return tx.requestFetch(ask)
		}
		if c := v.nodes[now.Ino]; now.Ino != 0 &&
			(c == nil || v.changeToAwait(c) == nil && (c.gone || !tx.isCurrent(c))) {
			return tx.requestFetch(ask)
		}
	}
	used, kernel := tx.used, tx.kernel
	defer func(found int) { dir.ahead.found = found }(dir.ahead.found) // a listing does not count as lookups
	for i, e := range list {
		tx.used, tx.kernel = used, kernel
		if dir.names[e.Name].Ino == 0 {
			continue
		}
		_, n, err := tx.Resolve(parent, e.Name)
		if err == nil {
			err = each(i, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Empty reports whether a directory has no entries.
func (n *Node) Empty() bool { return n.sums.Rows == seal.Digest{} }

// Xattrs reads the extended attributes of an inode and returns their names. The target of a
// symbolic link is left out.
func (tx *Tx) Xattrs(n *Node) ([]string, error) {
	if n.xattrs == nil {
		ino := n.Rec.Ino
		return nil, tx.requestFetch(func(ctx context.Context) error { return tx.v.fetch.fetchXattrs(ctx, ino) })
	}
	list := make([]string, 0, len(n.xattrs))
	for name := range n.xattrs {
		if name != "" {
			list = append(list, name)
		}
	}
	return list, nil
}

// XattrRoom returns the largest value, in bytes, that the named extended attribute may have beside
// the inode's other attributes. The result is negative if even the name does not fit. The Tx must
// have read the attributes.
func (n *Node) XattrRoom(name string) int {
	room, names := lcfs.MaxXattrs-len(name)-xattrCost, len(name)+1
	for other, x := range n.xattrs {
		if other != name {
			room -= len(other) + len(x.value) + xattrCost
			names += len(other) + 1
		}
	}
	if names > xattrNames {
		return -1
	}
	return room
}

// Xattr returns the value of an extended attribute; the empty name gives the target of a symbolic
// link. The caller must not change the value. Kind NoAttr if there is no such attribute.
func (tx *Tx) Xattr(n *Node, name string) ([]byte, error) {
	if _, err := tx.Xattrs(n); err != nil {
		return nil, err
	}
	x, ok := n.xattrs[name]
	if !ok {
		return nil, &lcfs.Error{Op: "get attribute", Kind: lcfs.NoAttr, Ino: n.Rec.Ino}
	}
	return x.value, nil
}

// ContentVersion returns a number that stays the same only if no other mount can have changed the
// inode.
func (tx *Tx) ContentVersion(n *Node) uint64 {
	if whole := tx.v.leases.held[lcfs.WholeVolume]; whole != nil {
		return whole.granted.moment | 1<<63
	}
	if tx.v.leases.hasAnyLease(n) {
		return n.arrived | 1<<62 // unlike the lease, this outlasts a recall
	}
	return n.Rec.V
}

// ReadVersion returns a number that stays the same until this mount learns that another mount has
// changed the inode.
func (tx *Tx) ReadVersion(n *Node) uint64 { return n.kept }

// Session returns the same number as DB.Session.
func (tx *Tx) Session() uint64 { return tx.v.began.Load() }

// Opens returns the number of handles that this mount has on an inode.
func (tx *Tx) Opens(ino lcfs.Ino) int { return tx.v.opens.handleCount(ino) }

// Now returns the time for a change of n, which is later than the ctime of n.
func (tx *Tx) Now(n *Node) int64 { return max(tx.v.master.Now().UnixNano(), n.Rec.Ctime+1) }
