package metadata

import (
	"cmp"
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Programs such as grep -r, tar and cp -r read all files of a tree, depth first. The prefetch goes
// ahead of them through the cached directories. It fetches no names.
const (
	walkAfter    = 4    // evidence with which a walk begins
	maxEvidence  = 32   // a walk outlasts about so many other reads
	maxDirsAhead = 256  // directories that one read visits
	namesPerRead = 256  // a read pays for sorting so many names
	maxFreeIndex = 4096 // names of a directory that are sorted ahead of a walk
)

// orders holds the orders in which programs visit names: that of readdir, by name, and by inode.
var orders = [...]func(a, b Entry) int{
	func(a, b Entry) int { return cmp.Compare(a.Cookie, b.Cookie) },
	func(a, b Entry) int { return strings.Compare(a.Name, b.Name) },
	compareInos,
}

func compareInos(a, b Entry) int { return cmp.Compare(a.Ino, b.Ino) }

// fileWalk tracks whether programs walk a tree, and in which order.
type fileWalk struct {
	streaks  [len(orders)]int // steps in a row that ascend in each order
	order    int              // the latest one with a long streak
	evidence int              // grows with reads that look like a walk, and shrinks with others
	credit   int64            // bytes
	pause    int64            // bytes that programs read before the prefetch goes on
}

func (w *fileWalk) isOrdered() bool { return w.streaks[w.order] >= orderAfter }

func (w *fileWalk) noteStep(from, to Entry) {
	for i, compare := range orders {
		if w.streaks[i]++; compare(from, to) >= 0 {
			w.streaks[i] = 0
		}
	}
	if longest := slices.Max(w.streaks[:]); longest >= orderAfter && !w.isOrdered() {
		w.order = slices.Index(w.streaks[:], longest)
	}
}

// dirReads holds the state of the prefetch for the files of one directory.
type dirReads struct {
	dirIndex
	pass      uint32
	reads     int
	last      Entry // the file that was read last
	unread    int64 // bytes of chosen files
	credit    int64 // bytes; see guessSiblings
	nextGuess int   // index in files
	nextWalk  int   // likewise
}

// dirIndex holds the names of a directory as they were cached at one time.
type dirIndex struct {
	files   []Entry // by inode
	subdirs []Entry // by inode
	bytes   int64   // of the small files
	entries int     // Node.entries at that time
	age     int     // reads since then

	sortedFiles, sortedSubdirs [len(orders)][]Entry // made on demand
}

func (p *filePrefetch) readsIn(dir *Node) *dirReads {
	if dir.reads == nil {
		dir.reads = &dirReads{pass: p.pass}
	} else if d := dir.reads; d.pass != p.pass {
		*d = dirReads{pass: p.pass, dirIndex: d.dirIndex}
	}
	return dir.reads
}

// noteRead counts the read of n. It renews an outdated index, once enough reads have paid for that.
func (d *dirReads) noteRead(c *cache, dir, n *Node) {
	d.reads++
	d.age++
	if n.marks.chosen {
		d.unread = max(0, d.unread-n.prefetchCost())
	}
	_, indexed := findEntry(d.files, n.Rec.Ino)
	if d.hasOutgrownIndex(dir) && d.age*namesPerRead >= len(dir.names) ||
		!indexed && d.age*namesPerRead/8 >= len(dir.names) {
		d.buildIndex(c, dir)
	}
}

func (d *dirReads) hasOutgrownIndex(dir *Node) bool { return dir.entries > d.entries+d.entries/8 }

func (d *dirReads) buildIndex(c *cache, dir *Node) {
	d.dirIndex, d.nextGuess, d.nextWalk = dirIndex{entries: dir.entries}, 0, 0
	for name, e := range dir.names {
		if e.Ino == 0 {
			continue
		}
		entry := Entry{Name: name, Ino: e.Ino, Cookie: cookieOf(e.Name)}
		if n := c.nodes[e.Ino]; e.Type == meta.TypeDir>>12 {
			d.subdirs = append(d.subdirs, entry)
		} else if n.isSmallFile() {
			d.files, d.bytes = append(d.files, entry), d.bytes+n.prefetchCost()
		}
	}
	slices.SortFunc(d.files, compareInos)
	slices.SortFunc(d.subdirs, compareInos)
}

func findEntry(byIno []Entry, ino lcfs.Ino) (Entry, bool) {
	if i, ok := slices.BinarySearchFunc(byIno, Entry{Ino: ino}, compareInos); ok {
		return byIno[i], true
	}
	return Entry{}, false
}

// entriesFrom returns the entries that follow e in the order of the walk. sorted caches the order.
func (w *fileWalk) entriesFrom(e Entry, all []Entry, sorted *[len(orders)][]Entry) []Entry {
	if sorted[w.order] == nil {
		sorted[w.order] = slices.SortedFunc(slices.Values(all), orders[w.order])
	}
	i, found := slices.BinarySearchFunc(sorted[w.order], e, orders[w.order])
	if found {
		i++
	}
	return sorted[w.order][i:]
}

// NoteListing records that a program has listed a directory.
func (v *DB) NoteListing(dir lcfs.Ino) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if n := v.nodes[dir]; n != nil {
		n.ahead.shown = true
	}
}

// followWalk chooses the files that follow n, if programs seem to walk.
func (c *FileChoice) followWalk(dir *Node, d *dirReads, n *Node) {
	w := &c.walk
	e, ok := findEntry(d.files, n.Rec.Ino)
	if !ok {
		return
	}
	if d.last.Ino != 0 {
		w.noteStep(d.last, e)
	}
	d.last = e
	if dir.ahead.shown && (2*d.reads > len(d.files) || d.reads > 1 && slices.Max(w.streaks[:]) >= 3) {
		w.evidence = min(w.evidence+2, maxEvidence)
	} else {
		w.evidence = max(w.evidence-1, 0)
	}
	if w.evidence < walkAfter && !w.isOrdered() {
		w.credit, w.pause = 0, 0
		return
	}
	w.credit = min(w.credit+c.budget.PerRead+n.Rec.Size, c.budget.reach())
	if w.pause -= n.prefetchCost(); w.pause > 0 && n.marks.chosen {
		return
	}
	if w.isOrdered() && d.reads > 1 && d.bytes > c.budget.reach() &&
		(d.bytes > c.budget.maxDebt() || c.debt >= c.budget.maxDebt()) {
		c.chooseNextFiles(d, e)
	}
	if w.evidence >= walkAfter {
		c.chooseNextDirs(dir, e)
	}
	if w.credit > 0 && !c.isFull() {
		w.pause = c.budget.reach() / requestsAhead
	}
}

// chooseNextFiles chooses the files that follow e in a directory that the cache cannot hold.
func (c *FileChoice) chooseNextFiles(d *dirReads, e Entry) {
	d.nextWalk = len(d.files)
	left := c.budget.reach()
	for _, next := range c.walk.entriesFrom(e, d.files, &d.sortedFiles) {
		if left <= 0 || c.walk.credit <= 0 || c.isFull() {
			return
		}
		left -= fileOverhead
		if n := c.f.cache.nodes[next.Ino]; n != nil {
			c.walk.credit -= c.choose(n)
			left -= n.Rec.Size
		}
	}
}

// horizon is the distance that the prefetch may still go ahead of a walk.
type horizon struct {
	bytes int64
	dirs  int
}

// chooseNextDirs chooses the files of dir, and of the directories that a walk meets after its entry
// e. A walk has listed each directory on its way down, so the prefetch climbs no higher than those.
func (c *FileChoice) chooseNextDirs(dir *Node, e Entry) {
	h := &horizon{c.budget.reach(), maxDirsAhead}
	for d := c.readsIn(dir); ; {
		c.chooseDir(d)
		if h.dirs--; h.dirs <= 0 || !c.chooseSubdirs(d, e, h) {
			return
		}
		up := c.f.cache.nodes[dir.Rec.Parent]
		if d = c.indexAhead(up); d == nil || !up.ahead.shown {
			return
		}
		var ok bool
		if e, ok = findEntry(d.subdirs, dir.Rec.Ino); !ok {
			return
		}
		dir = up
	}
}

// chooseSubdirs chooses the files in the trees that follow e in d. It reports whether to go on.
func (c *FileChoice) chooseSubdirs(d *dirReads, e Entry, h *horizon) bool {
	for _, next := range c.walk.entriesFrom(e, d.subdirs, &d.sortedSubdirs) {
		if h.dirs--; h.dirs <= 0 || h.bytes <= 0 || c.walk.credit <= 0 || c.isFull() {
			return false
		}
		if sub := c.indexAhead(c.f.cache.nodes[next.Ino]); sub != nil {
			c.chooseDir(sub)
			if h.bytes -= sub.unread; !c.chooseSubdirs(sub, Entry{}, h) {
				return false
			}
		}
	}
	return true
}

// indexAhead returns the state of a directory on the way of a walk, or nil if it has no index.
func (c *FileChoice) indexAhead(dir *Node) *dirReads {
	if dir == nil || !dir.Rec.IsDir() || !dir.complete {
		return nil
	}
	d := c.readsIn(dir)
	if d.hasOutgrownIndex(dir) && (len(dir.names) <= maxFreeIndex || dir.ahead.shown) {
		d.buildIndex(c.f.cache, dir)
	}
	return d
}

// chooseDir spends the walk's credit on a directory's files, in the order of their inodes.
func (c *FileChoice) chooseDir(d *dirReads) {
	reach := c.budget.reach()
	for ; d.nextWalk < len(d.files) && d.unread < reach && c.walk.credit > 0 && !c.isFull(); d.nextWalk++ {
		c.walk.credit -= c.choose(c.f.cache.nodes[d.files[d.nextWalk].Ino])
	}
}
