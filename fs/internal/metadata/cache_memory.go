package metadata

import (
	"cmp"
	"runtime"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// The bounds of Config.MemoryLimit, in bytes.
const leastMemory, mostMemory = 8 << 20, 256 << 20

// The bytes that a cached row takes, roughly.
const (
	cachedNode   = 800
	cachedName   = 300
	indexedName  = 120 // in a dirIndex
	cachedExtent = 80
	cachedWindow = 160
	// A file with extents also counts for its node and its map of windows. They outweigh the rows
	// of a small file, and maxNodes leaves room only for nodes without rows.
	cachedFile = 640
)

// weighedAtOnce is the number of nodes that trim visits without releasing the lock.
const weighedAtOnce = 1000

// limits bounds the memory of a DB.
type limits struct {
	maxNodes    int
	maxNames    int // of one directory
	maxRowBytes int // of the names, extents and extended attributes of all nodes
	maxInFlight int // unanswered batches; further changes wait
	maxSent     int // inodes in unanswered batches; further changes wait
}

func newLimits(cfg Config) limits {
	memory := min(max(cmp.Or(cfg.MemoryLimit, mostMemory), leastMemory), mostMemory)
	scale := func(most int64) int { return int(most * memory / mostMemory) }
	return limits{maxNodes: cmp.Or(cfg.MaxNodes, scale(200_000)), maxNames: cmp.Or(cfg.MaxNames, scale(1<<17)),
		maxRowBytes: scale(mostMemory / 8 * 3), maxInFlight: max(scale(256), 32), maxSent: scale(1 << 15)}
}

// rowBytes estimates the memory of a node's rows.
func (n *Node) rowBytes() int {
	sum := len(n.names) * cachedName
	if n.earlier != nil {
		sum += len(n.earlier.names) * cachedName
	}
	if d := n.reads; d != nil {
		sum += (len(d.files) + len(d.subdirs)) * indexedName
	}
	for _, x := range n.xattrs {
		sum += xattrCost + len(x.value)
	}
	of := n.windows.of
	if n.known != nil {
		of = n.known.windows.of
	}
	if len(of) > 0 {
		sum += cachedFile
	}
	for _, w := range of {
		sum += cachedWindow + w.rows.count*cachedExtent
	}
	return sum
}

// answerBytes estimates the memory that the rows of an answer take in the cache. A name that does
// not exist counts, too.
func answerBytes(g *wire.Get, rows *wire.Rows) int {
	sum := max(len(g.Names), len(rows.GetDentries()))*cachedName + len(rows.GetExtents())*cachedExtent +
		(len(g.Windows)+len(rows.GetWindows()))*cachedWindow + (len(g.Windows)+len(g.WindowLists))*cachedFile
	sum += len(rows.GetDelta().GetAdded()) * cachedName
	for _, l := range rows.GetTree() {
		sum += len(l.Rows.GetDentries()) * cachedName
	}
	for _, x := range rows.GetXattrs() {
		sum += xattrCost + len(x)
	}
	return sum
}

// EstimateMemory returns the bytes of the cache, roughly. It takes the lock.
func (v *DB) EstimateMemory() int64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return int64(len(v.nodes)*cachedNode+v.weighed) + v.newBytes.Load()
}

// evictToMemoryLimit evicts nodes while the rows of all nodes take too much memory; evictIdleNodes
// bounds only their number. It weighs the nodes only when enough rows have come since the last
// time. Like evictIdleNodes, it spares the nodes that were used since its last visit, because an
// operation may be about to run again on them. mu is held, but not all the time, and no Tx is
// running.
func (c *cache) evictToMemoryLimit() {
	if int(c.newBytes.Load()) < max(c.maxRowBytes/8, c.maxRowBytes-c.weighed) {
		return
	}
	c.newBytes.Store(0)
	sum := 0
	c.forEachNode(func(_ lcfs.Ino, n *Node) { sum += n.rowBytes() })
	if enough := c.maxRowBytes / 4 * 3; sum > enough {
		c.beginEraIfDrained()
		c.beginEraIfDrained() // a node must stay for two eras after a change
		c.forEachNode(func(ino lcfs.Ino, n *Node) {
			if bytes := n.rowBytes(); sum > enough && bytes > 0 && c.tryEvict(ino, n) {
				sum -= bytes
			}
		})
	}
	c.weighed = sum
}

// forEachNode calls fn for the nodes that are not busy. It releases the lock now and then, so it
// may miss new nodes.
func (c *cache) forEachNode(fn func(lcfs.Ino, *Node)) {
	visits := 0
	for ino, n := range c.nodes {
		if n.busy == nil {
			fn(ino, n)
		}
		if visits++; visits%weighedAtOnce == 0 {
			c.mu.Unlock()
			runtime.Gosched()
			c.mu.Lock()
		}
	}
}
