package metadata

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// cache holds the inodes, leases and open handles of a mount, and the moments at which the inodes
// were read. Its lock is the lock of the whole package; callers of its methods hold it.
type cache struct {
	ring        *keys.Ring
	root        lcfs.FID
	rootIno     lcfs.Ino
	observeTime func(change int64)  // receives the ctime of each record that is read
	restart     func(why error)     // ends the session; see refuseContradiction
	noteVersion func(Version, bool) // see WatchVersions
	created     time.Time
	limits

	mu           sync.Mutex
	clock        uint64 // counts moments
	nodes        map[lcfs.Ino]*Node
	opens        openInodes
	leases       leases
	savedWindows map[lcfs.Ino]*knownWindows // windows of files whose records must be fetched again
	savedNames   map[lcfs.Ino]*earlierNames // likewise for directories
	// nodes whose last name is gone, after the masters have applied that change; see evictIdleNodes
	removed   []*Node
	forgotten forgottenNodes
	era       uint64 // see evictIdleNodes
	// reads in flight that began in this era (index era%2) and in the previous era
	reads        [2]int
	queuedReads  int // the reads in flight that wait for other mounts; see timeUntilIdle
	series       series
	contradicted bool         // a contradiction has ended the session; see refuseContradiction
	weighed      int          // the bytes of all rows after the last evictToMemoryLimit
	newBytes     atomic.Int64 // an estimate of the rows that have come since then
}

func newCache(cfg Config, saw func(int64), restart func(error)) *cache {
	return &cache{ring: cfg.Ring, root: cfg.Root, rootIno: cfg.Volume.Root(), limits: newLimits(cfg), observeTime: saw,
		restart: restart, created: time.Now().Add(-trustFor), nodes: map[lcfs.Ino]*Node{},
		opens:        openInodes{},
		noteVersion:  func(Version, bool) {},
		savedWindows: map[lcfs.Ino]*knownWindows{},
		savedNames:   map[lcfs.Ino]*earlierNames{},
		leases: leases{held: map[lcfs.Ino]*lease{}, returning: map[lcfs.Ino]*Returning{},
			former: map[lcfs.Ino]*formerLease{}, elsewhere: map[lcfs.Ino]openElsewhere{}, logIndex: cfg.LogIndex}}
}

// Node is a cached inode. It is guarded by DB.mu: use it only inside the Tx that returned it.
type Node struct {
	Rec      meta.Inode // includes all changes of this mount; V is the version last sent
	sums     seal.Sums
	key      *seal.Keys // of the record
	told     uint64     // the masters have had this version or a later one; 0: they never had the inode
	toldAt   uint64     // a record read after this moment has at least version told
	checked  uint64     // the record was current at some moment after this one
	grants   uint64     // the record was current after the leader had sent this many grants
	kept     uint64     // names has all changes that this mount has made since this moment
	arrived  uint64     // the moment at which the mount created the inode, or got its last new record
	names    map[string]entry
	earlier  *earlierNames // names of an earlier version, or nil
	entries  int           // number of cached names that exist
	complete bool          // names has every name
	wide     bool          // the directory has, or had, more than maxWhole names
	vast     bool          // the directory has, or had, too many names to list at once (fetch_pages.go)
	sieve    *bloomFilter  // nil, or contains at least all names that exist
	windows  windows
	loose    bool             // another mount changed names during the listing: use them only once
	listed   bool             // windows has the number and version of every window
	known    *knownWindows    // windows of an earlier version; nil if listed, or if none are known
	resealed []uint32         // windows from 1 on that the next commit has to authenticate
	xattrs   map[string]xattr // nil: not read yet; the target of a symbolic link has the empty name
	batch    *batch           // latest change that is pending
	busy     chan struct{}    // closed when other operations may use the node
	applied  uint64           // era in which the latest change was answered
	ahead    dirPrefetch
	inOrder  inodePrefetch
	reads    *dirReads // nil: no file of the directory was read or prefetched
	marks    fileMarks
	place    namePlace
	readAt   time.Duration // of a directory: when its record was last known to be current, since cache.created
	gone     bool
	used     bool // since the last visit of evictIdleNodes
}

// xattr is a decrypted extended attribute, with its sealed name, its term of the digest, and its
// key.
type xattr struct {
	value []byte
	name  []byte
	item  seal.Digest
	key   *seal.Keys
}

// setRecord gives a new node its record, without the authenticator, which is not needed again.
func (n *Node) setRecord(rec meta.Inode) {
	n.Rec, n.Rec.Auth = rec, nil
	if rec.IsDir() {
		n.names = map[string]entry{}
	} else if rec.IsFile() {
		n.windows = newWindows()
	}
}

// hasNoPendingChanges reports whether the masters have applied all changes of this mount to the
// inode.
func (n *Node) hasNoPendingChanges() bool { return n.batch == nil && n.busy == nil }

// changeToAwait returns a channel to wait for before n may be used, or nil. An operation waits for
// a change that was sent alone, and for a change made before the lease on n was recalled.
func (c *cache) changeToAwait(n *Node) <-chan struct{} {
	switch {
	case n == nil:
		return nil
	case n.busy != nil:
		return n.busy
	case n.batch != nil && !c.leases.hasWriteLease(n):
		return n.batch.done
	}
	return nil
}

// runUnlocked runs fn without the lock.
func (c *cache) runUnlocked(fn func() error) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	return fn()
}

// readUnlocked is like runUnlocked, for an fn that reads from the masters; see evictIdleNodes.
func (c *cache) readUnlocked(fn func() error) error {
	era := c.era
	c.reads[era%2]++
	defer func() { c.reads[era%2]-- }()
	return c.runUnlocked(fn)
}

// advanceClock begins a new moment.
func (c *cache) advanceClock() uint64 {
	c.clock++
	return c.clock
}

// evictIdleNodes makes room for a new node. It visits some idle nodes and evicts up to two that
// were not used since their last visit. It leaves large directories to evictToMemoryLimit: one
// prefetch can visit a node twice, and a program in such a directory would lose all its names.
//
// A node that this mount has changed stays cached until all reads have ended that began before the
// masters applied the change. Their answers may be older than the change, and without the node the
// mount would trust them. So time is divided into eras, and a new era begins when no read of the
// previous era is left. A removed inode has no other use and is evicted as soon as this rule
// allows, so removing millions of files does not push other nodes out.
func (c *cache) evictIdleNodes() {
	c.beginEraIfDrained()
	for len(c.removed) > 0 && c.removed[0].applied+1 < c.era {
		n := c.removed[0]
		c.removed = c.removed[1:]
		if c.nodes[n.Rec.Ino] == n && n.hasNoPendingChanges() && c.opens[n.Rec.Ino] == nil {
			delete(c.nodes, n.Rec.Ino)
		}
	}
	visits, freed := 0, 0
	for ino, n := range c.nodes {
		if len(c.nodes) < c.maxNodes || visits == 32 || freed == 2 {
			return
		}
		visits++
		if len(n.names) <= maxAhead && c.tryEvict(ino, n) {
			freed++
		}
	}
}

// beginEraIfDrained begins a new era, if no read of the previous one is left.
func (c *cache) beginEraIfDrained() {
	if c.reads[(c.era+1)%2] == 0 {
		c.era++
	}
}

// tryEvict evicts a node unless it must stay or was used since the last call, and reports whether
// it did.
func (c *cache) tryEvict(ino lcfs.Ino, n *Node) bool {
	switch {
	case n.batch != nil || n.busy != nil || n.applied+1 >= c.era:
	case n.used:
		n.used = false
	default:
		delete(c.nodes, ino)
		return true
	}
	return false
}

// refreshNode installs the record of n that was read at moment at. The caller keeps n busy.
// refreshNode returns false if the operation must start again: the inode is gone, the answer is
// older than the cache, or the session has ended.
func (c *cache) refreshNode(n *Node, ino lcfs.Ino, rows *wire.Rows, at uint64) (bool, error) {
	switch {
	case c.nodes[ino] != n:
		return false, nil
	case recordVersionIn(rows, ino) == 0:
		*n = Node{gone: true, checked: at, busy: n.busy}
		return false, nil
	}
	err := c.installInodes(rows, at, n)
	return err == nil && n.checked >= at, err
}

// installInodes verifies and caches inode records. own is a node that the caller keeps busy, or
// nil.
func (c *cache) installInodes(rows *wire.Rows, at uint64, own *Node) error {
	for _, b := range rows.Inodes {
		rec, err := meta.ParseInode(b)
		if err != nil {
			return err
		}
		if err := c.installInode(rec, at, rows.Grants, own); err != nil {
			return err
		}
	}
	return nil
}

func (c *cache) installInode(rec meta.Inode, at, grants uint64, own *Node) error {
	if err := c.refuseContradiction(&rec, at, own); err != nil {
		return err
	}
	n, o := c.nodes[rec.Ino], c.opens[rec.Ino]
	if o != nil && o.fid != (lcfs.FID{}) && o.fid != rec.FID {
		return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: errOther}
	}
	if n != nil && !n.gone && (n != own && !n.hasNoPendingChanges() || n.Rec.V > rec.V) {
		return nil // the cached record is newer
	}
	keys, err := c.rowKeysOf(&rec)
	if err != nil {
		return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: err}
	}
	checked := at
	if forgotAt := c.forgotten.momentOf(rec.Ino); at < forgotAt {
		// The record may be older than a change whose node has been dropped. Only a node that was
		// checked since then proves the opposite.
		if grants = 0; n == nil || n.checked == 0 {
			checked, at = 0, forgotAt
		}
	}
	if c.leases.comesTooLate(rec.Home(), checked, grants) {
		checked, grants = 0, 0
	}
	if n != nil && !n.gone && n.Rec.V == rec.V {
		n.Rec.Nlink, n.Rec.Atime, n.Rec.Quota = rec.Nlink, rec.Atime, rec.Quota
		n.checked = max(n.checked, checked)
		n.grants = max(n.grants, grants)
		c.noteRead(n)
		if n.loose {
			n.wide = n.isLargeDir()
			n.names, n.entries, n.complete, n.loose, n.kept = map[string]entry{}, 0, false, false, at
		}
		return nil
	}
	k := keys.recordKey()
	sums, err := k.Verify(rec.Fields(make([]byte, 0, 256)), rec.Auth)
	if err == nil && rec.Ino == c.rootIno && rec.FID != c.root {
		err = lcfs.Errorf("verify", lcfs.Corrupt, "not the root directory of this volume")
	}
	if err != nil {
		return &lcfs.Error{Op: "read", Kind: lcfs.Corrupt, Ino: rec.Ino, Err: err}
	}
	c.observeTime(rec.Ctime)
	if rec.IsFile() {
		c.noteVersion(versionOf(&rec, sums), false)
	}
	if o != nil {
		o.fid = rec.FID
	}
	if n == nil {
		c.evictIdleNodes()
		n = &Node{}
		c.nodes[rec.Ino] = n
	}
	c.replaceNode(n, rec, Node{sums: sums, key: k, checked: checked, kept: at, grants: grants})
	return nil
}

// replaceNode replaces a node with one for a new record, which inherits its windows and names.
func (c *cache) replaceNode(n *Node, rec meta.Inode, next Node) {
	before := cmp.Or(n.cachedWindows(), c.savedWindows[rec.Ino])
	names := cmp.Or(n.cachedNames(), c.savedNames[rec.Ino])
	delete(c.savedWindows, rec.Ino)
	delete(c.savedNames, rec.Ino)
	next.told, next.toldAt, next.used = rec.V, c.clock, true
	next.arrived = c.advanceClock()
	next.busy, next.wide, next.vast, next.place = n.busy, n.isLargeDir(), n.vast, n.place
	*n = next
	n.setRecord(rec)
	c.noteRead(n)
	if none := (seal.Digest{}); n.sums.Rows == none { // an inode without rows needs no fetch
		n.complete, n.listed, n.vast = true, true, false
	}
	n.inheritWindows(before)
	n.inheritNames(names)
	if none := (seal.Digest{}); n.sums.Xattrs == none {
		n.xattrs = map[string]xattr{}
	}
}

// markMissingInodesGone marks the inodes as gone that were requested and are missing from the
// answer.
func (c *cache) markMissingInodesGone(asked []lcfs.Ino, rows *wire.Rows, at uint64) {
	came := inodesIn(rows)
	for _, ino := range asked {
		if n := c.nodes[ino]; !came[ino] && (n == nil || n.hasNoPendingChanges() && n.checked < at) {
			c.evictIdleNodes()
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

// recordVersionIn returns the version of an inode's record in an answer, 0 if it is not there.
func recordVersionIn(rows *wire.Rows, ino lcfs.Ino) uint64 {
	for _, b := range rows.Inodes {
		if rec, err := meta.ParseInode(b); err == nil && rec.Ino == ino {
			return rec.V
		}
	}
	return 0
}
