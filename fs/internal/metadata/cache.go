package metadata

import (
	"cmp"
	"sync"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// cache is what a mount knows of a volume, since when, and why it may believe it: inodes, leases
// and what is open. Its lock is that of the whole package, and is held when its methods are called.
type cache struct {
	ring     *keys.Ring
	root     lcfs.FID
	maxNodes int
	maxNames int
	saw      func(change int64) // gets the times of records that were read
	restart  func(why error)    // ends the session; see contradicts

	mu     sync.Mutex
	clock  uint64 // counts moments
	nodes  map[lcfs.Ino]*Node
	opens  opens
	leases leases
	kept   map[lcfs.Ino]*known // of files whose records are read anew
	// those that have lost their last name, and of which the masters have heard; see sweep
	removed []*Node
	// moment at which inodes of a refused change were forgotten for the last time
	forgotAt uint64
	era      uint64 // see sweep
	// reads under way that began in this era (at era%2) and in the one before
	reads        [2]int
	contradicted bool // the session has been ended because of that; see contradicts
}

func newCache(ring *keys.Ring, root lcfs.FID, maxNodes, maxNames int, saw func(int64),
	restart func(error)) *cache {
	return &cache{ring: ring, root: root, maxNodes: maxNodes, maxNames: maxNames, saw: saw,
		restart: restart, nodes: map[lcfs.Ino]*Node{},
		opens:  opens{},
		kept:   map[lcfs.Ino]*known{},
		leases: leases{held: map[lcfs.Ino]*lease{}, returning: map[lcfs.Ino]*Returning{}}}
}

// Node is an inode in memory. Guarded by Volume.mu: use it only inside the Tx that gave it.
type Node struct {
	Rec      meta.Inode // as after all changes of this mount; V is that of the last change sent
	sums     seal.Sums
	key      *seal.Keys // of the record
	told     uint64     // the masters have had it in this version, or a later one; 0: never
	toldAt   uint64     // what was read after this moment is not older than that
	checked  uint64     // the record was current at some moment after this one
	kept     uint64     // names has all changes that this mount has made since this moment
	names    map[string]entry
	entries  int          // names that exist
	complete bool         // names has every name
	wide     bool         // it has, or had, more than maxWhole
	vast     bool         // it has, or had, too many to be listed at once (walk.go)
	sieve    *bloomFilter // nil, or has all names that exist, and others
	windows  windows
	loose    bool             // names were listed while others changed them: good for one listing
	listed   bool             // windows has every window's number and version, if not its extents
	known    *known           // windows as of an earlier version; nil: listed, or nothing
	resealed []uint32         // windows from 1 on that the next commit has to authenticate
	xattrs   map[string]xattr // nil: not read yet; the target of a symbolic link has the empty name
	batch    *batch           // latest change that is pending
	busy     chan struct{}    // closed when others may go on
	applied  uint64           // era in which the latest change was
	ahead    ahead
	inOrder  inodePrefetch
	gone     bool
	used     bool // since the last sweep
}

// xattr is an extended attribute: opened, with its sealed name, its part of the digest,
// and what it is sealed with.
type xattr struct {
	value []byte
	name  []byte
	item  seal.Digest
	key   *seal.Keys
}

// hold gives a new node its record, without the authenticator, which is not needed again.
func (n *Node) hold(rec meta.Inode) {
	n.Rec, n.Rec.Auth = rec, nil
	if rec.IsDir() {
		n.names = map[string]entry{}
	} else if rec.IsFile() {
		n.windows = newWindows()
	}
}

// idle reports whether all that this mount did to the inode is applied.
func (n *Node) idle() bool { return n.batch == nil && n.busy == nil }

// pending returns what to wait for before n may be used, nil if nothing: a change that was sent
// alone, or one from before its lease was recalled.
func (c *cache) pending(n *Node) <-chan struct{} {
	switch {
	case n == nil:
		return nil
	case n.busy != nil:
		return n.busy
	case n.batch != nil && !c.leases.owns(n):
		return n.batch.done
	}
	return nil
}

// unlocked runs fn without the lock.
func (c *cache) unlocked(fn func() error) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	return fn()
}

// reading is unlocked for what reads from the master; see sweep.
func (c *cache) reading(fn func() error) error {
	era := c.era
	c.reads[era%2]++
	defer func() { c.reads[era%2]-- }()
	return c.unlocked(fn)
}

// tick begins a new moment.
func (c *cache) tick() uint64 {
	c.clock++
	return c.clock
}

// sweep makes room for a new node: of some nodes that nobody needs it forgets one that was not used
// since its last visit, or two if there are too many.
//
// What this mount has changed is remembered until all reads have ended that began before the
// masters had the change: their answers may be older, and with nothing to compare them to
// they would be believed. So time is cut into eras, and a new one begins when no read is left
// from the one before the last. What was removed is of no other use and goes then, so that who
// removes millions of files pushes nothing else out.
func (c *cache) sweep() {
	if c.reads[(c.era+1)%2] == 0 {
		c.era++
	}
	for len(c.removed) > 0 && c.removed[0].applied+1 < c.era {
		n := c.removed[0]
		c.removed = c.removed[1:]
		if c.nodes[n.Rec.Ino] == n && n.idle() && c.opens[n.Rec.Ino] == nil {
			delete(c.nodes, n.Rec.Ino)
		}
	}
	visits, freed := 0, 0
	for ino, n := range c.nodes {
		if len(c.nodes) < c.maxNodes || visits == 32 || freed == 2 {
			return
		}
		visits++
		switch {
		case n.batch != nil || n.busy != nil || n.applied+1 >= c.era:
		case n.used:
			n.used = false
		default:
			delete(c.nodes, ino)
			freed++
		}
	}
}

// refresh takes in what was read at a moment for n, which the caller keeps busy. false: the inode
// is gone, or the answer is older than what is in memory, or the session has ended: the operation
// has to start again.
func (c *cache) refresh(n *Node, ino lcfs.Ino, rows *wire.Rows, at uint64) (bool, error) {
	switch {
	case c.nodes[ino] != n:
		return false, nil
	case versionIn(rows, ino) == 0:
		*n = Node{gone: true, checked: at, busy: n.busy}
		return false, nil
	}
	err := c.install(rows, at, n)
	return err == nil && n.checked >= at, err
}

// install takes in inode records. own is a node that the caller keeps busy, or nil.
func (c *cache) install(rows *wire.Rows, at uint64, own *Node) error {
	for _, b := range rows.Inodes {
		rec, err := meta.ParseInode(b)
		if err != nil {
			return err
		}
		if err := c.installInode(rec, at, own); err != nil {
			return err
		}
	}
	return nil
}

func (c *cache) installInode(rec meta.Inode, at uint64, own *Node) error {
	if err := c.contradicts(&rec, at, own); err != nil {
		return err
	}
	n, o := c.nodes[rec.Ino], c.opens[rec.Ino]
	if o != nil && o.fid != (lcfs.FID{}) && o.fid != rec.FID {
		return &lcfs.Error{Op: "read inode", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: errOther}
	}
	if n != nil && !n.gone && (n != own && !n.idle() || n.Rec.V > rec.V) {
		return nil // ours is newer
	}
	keys, err := c.keys(&rec)
	if err != nil {
		return &lcfs.Error{Op: "read inode", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: err}
	}
	if n != nil && !n.gone && n.Rec.V == rec.V {
		n.Rec.Nlink, n.Rec.Atime, n.Rec.Quota = rec.Nlink, rec.Atime, rec.Quota
		n.checked = max(n.checked, at)
		if n.loose {
			n.wide = n.large()
			n.names, n.entries, n.complete, n.loose, n.kept = map[string]entry{}, 0, false, false, at
		}
		return nil
	}
	k := keys.own()
	sums, err := k.Verify(rec.Fields(make([]byte, 0, 256)), rec.Auth)
	if err == nil && rec.Ino == lcfs.RootIno && rec.FID != c.root {
		err = lcfs.Errorf("verify", lcfs.Corrupt, "not the root directory of this volume")
	}
	if err != nil {
		return &lcfs.Error{Op: "read inode", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: err}
	}
	c.saw(rec.Ctime)
	if o != nil {
		o.fid = rec.FID
	}
	checked := at
	if n == nil {
		c.sweep()
		n = &Node{}
		c.nodes[rec.Ino] = n
		if at < c.forgotAt {
			// it may be older than a change of which nothing is left to compare it to
			checked, at = 0, c.forgotAt
		}
	}
	before := cmp.Or(n.knows(), c.kept[rec.Ino])
	delete(c.kept, rec.Ino)
	*n = Node{sums: sums, key: k, told: rec.V, toldAt: c.clock, checked: checked, kept: at, busy: n.busy, used: true,
		wide: n.large(), vast: n.vast}
	n.hold(rec)
	if none := (seal.Digest{}); sums.Rows == none { // what has no rows need not be asked for them
		n.complete, n.listed, n.vast = true, true, false
	}
	n.remember(before)
	if none := (seal.Digest{}); sums.Xattrs == none {
		n.xattrs = map[string]xattr{}
	}
	return nil
}

// noteMissing notes which inodes do not exist: those that were asked for and did not come.
func (c *cache) noteMissing(asked []lcfs.Ino, rows *wire.Rows, at uint64) {
	came := inodesIn(rows)
	for _, ino := range asked {
		if n := c.nodes[ino]; !came[ino] && (n == nil || n.idle() && n.checked < at) {
			c.nodes[ino] = &Node{gone: true, checked: at}
		}
	}
}

func inodesIn(rows *wire.Rows) map[lcfs.Ino]bool {
	came := make(map[lcfs.Ino]bool, len(rows.Inodes))
	for _, b := range rows.Inodes {
		if rec, err := meta.ParseInode(b); err == nil {
			came[rec.Ino] = true
		}
	}
	return came
}

// versionIn returns the version of an inode's record in an answer, 0 if it is not there.
func versionIn(rows *wire.Rows, ino lcfs.Ino) uint64 {
	for _, b := range rows.Inodes {
		if rec, err := meta.ParseInode(b); err == nil && rec.Ino == ino {
			return rec.V
		}
	}
	return 0
}
