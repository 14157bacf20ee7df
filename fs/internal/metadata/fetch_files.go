package metadata

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// A program that reads small files will probably read more of them. NoteRead chooses those files by
// three rules: the rest of the directory (guessSiblings), the next inode numbers
// (followCreationOrder), and the next names and directories (fetch_files_walk.go). A read pays for
// as many bytes as the line carries during one request, so a wrong choice costs about as much as a
// right one saves.
const (
	fileOverhead  = 2 << 10 // bytes that a file costs beside its content
	requestsAhead = 16      // the prefetch in a known order reaches as far as so many reads pay for
	wastePart     = 16      // wrong guesses take at most this part of the line in the long run
	orderAfter    = 5       // steps in one order that are no coincidence
	maxInoStep    = 8       // between files that were created one after another
	habitAfter    = 3       // see filePrefetch.habit
	passAfter     = 8       // repeated reads in a row that begin a new pass
)

// PrefetchBudget is filedata.PrefetchBudget.
type PrefetchBudget struct{ PerRead, Rate, Cache int64 }

// reach returns how many bytes are prefetched ahead of a program whose order is known.
func (b PrefetchBudget) reach() int64 { return min(requestsAhead*b.PerRead, b.Cache/4) }

// maxDebt returns how many bytes of guessed files may be unread.
func (b PrefetchBudget) maxDebt() int64 { return b.Cache / 8 * 5 }

// fileMarks holds the state of the prefetch for one small file.
type fileMarks struct {
	guessedAt int64  // filePrefetch.guessed after this file; 0: the file was no guess
	pass      uint32 // in which the other fields were set
	chosen    bool
	read      bool
	asked     bool // the extents are on their way
}

// filePrefetch tracks the reads of small files. Guarded by DB.mu.
type filePrefetch struct {
	// The kernel caches a file that was read, so no file is chosen twice in a pass. A new pass
	// begins when the kernel has evidently dropped its pages.
	pass    uint32
	repeats int

	guessed  int64     // bytes of all guesses so far
	debt     int64     // bytes of guesses that were not read
	forgiven time.Time // when debt was last lowered
	habit    int       // grows with the second read in a directory, and shrinks with the first
	missed   time.Time // when a read last lacked its extents

	last     lcfs.Ino // the file that was read last
	steps    int64    // reads in a row in the order of creation
	stepped  int64    // their bytes
	frontier lcfs.Ino // the last inode that was chosen in that order

	walk fileWalk

	extentsPerFile int // in the last answer
}

// filesPerRequest keeps answers small: a file that grew by synced appends has hundreds of extents.
func (p *filePrefetch) filesPerRequest() int { return max(1, maxAhead/max(1, p.extentsPerFile/2)) }

// FileChoice holds the files that one read has chosen for the prefetch.
type FileChoice struct {
	*filePrefetch
	f       *fetcher
	budget  PrefetchBudget
	files   []lcfs.Ino
	unknown []lcfs.Ino // further inodes, whose records are not cached
	nearby  []lcfs.Ino // further files, of which only the extents are wanted
}

// NoteRead records that a program begins to read a file. It returns the files to prefetch, or nil.
func (v *DB) NoteRead(ino lcfs.Ino, b PrefetchBudget) *FileChoice {
	v.mu.Lock()
	defer v.mu.Unlock()
	c, n := &FileChoice{filePrefetch: &v.fetch.files, f: v.fetch, budget: b}, v.nodes[ino]
	if !n.isSmallFile() || ino == c.last || !c.markRead(n) {
		return nil
	}
	c.followCreationOrder(n)
	if dir := v.nodes[n.Rec.Parent]; dir != nil && dir.Rec.IsDir() {
		d := c.readsIn(dir)
		d.noteRead(v.cache, dir, n)
		c.followWalk(dir, d, n)
		c.guessSiblings(d)
		c.chooseNearby(dir, n)
	}
	if c.count() == 0 {
		return nil
	}
	return c
}

func (n *Node) isSmallFile() bool {
	return n != nil && !n.gone && n.Rec.IsFile() && n.Rec.Size > 0 && n.Rec.Size <= smallFile &&
		n.Rec.Flags&FlagWindows == 0
}

func (n *Node) prefetchCost() int64 { return n.Rec.Size + fileOverhead }

func (p *filePrefetch) marksOf(n *Node) *fileMarks {
	if n.marks.pass != p.pass {
		n.marks = fileMarks{pass: p.pass}
	}
	return &n.marks
}

// markRead reports whether this is the file's first read in the pass.
func (c *FileChoice) markRead(n *Node) bool {
	if c.marksOf(n).read {
		if c.repeats++; c.repeats < passAfter {
			return false
		}
		c.pass, c.walk = c.pass+1, fileWalk{}
	}
	m := c.marksOf(n)
	m.read, c.repeats = true, 0
	if m.guessedAt != 0 && c.guessed-m.guessedAt < c.budget.Cache { // else it may have been evicted
		c.debt = max(0, c.debt-n.prefetchCost())
	}
	return true
}

func (c *FileChoice) count() int { return len(c.files) + len(c.unknown) + len(c.nearby) }

func (c *FileChoice) isFull() bool { return c.count() >= c.filesPerRequest() }

// choose adds n, if it is a small file that was neither read nor chosen. It returns the cost, or 0.
func (c *FileChoice) choose(n *Node) int64 {
	if !n.isSmallFile() || !n.hasNoPendingChanges() {
		return 0
	}
	m := c.marksOf(n)
	if m.read || m.chosen {
		return 0
	}
	m.chosen, m.asked = true, true
	c.files = append(c.files, n.Rec.Ino)
	if dir := c.f.cache.nodes[n.Rec.Parent]; dir != nil {
		c.readsIn(dir).unread += n.prefetchCost()
	}
	return n.prefetchCost()
}

// guessSiblings spends a directory's credit on its files. It begins at the second read, or at the
// first if programs have lately read several files of most directories. It takes the files in the
// order of their inodes, in which they lie in the chunks.
func (c *FileChoice) guessSiblings(d *dirReads) {
	b, now := c.budget, time.Now()
	c.debt -= int64(min(float64(c.debt), now.Sub(c.forgiven).Seconds()*float64(b.Rate)/wastePart))
	c.forgiven = now
	d.credit = min(d.credit+b.PerRead, b.reach())
	switch d.reads {
	case 1:
		c.habit = max(c.habit-1, 0)
	case 2:
		c.habit = min(c.habit+3, 3*habitAfter)
	}
	if d.reads < 2 && c.habit < habitAfter || d.bytes > b.maxDebt() && c.walk.isOrdered() {
		return
	}
	for ; d.nextGuess < len(d.files) && d.credit > 0 && c.debt < b.maxDebt() && !c.isFull(); d.nextGuess++ {
		n := c.f.cache.nodes[d.files[d.nextGuess].Ino]
		if n == nil || n.Rec.Size > b.PerRead { // takes longer than the request that it may save
			continue
		}
		if cost := c.choose(n); cost > 0 {
			d.credit, c.debt, c.guessed = d.credit-cost, c.debt+cost, c.guessed+cost
			n.marks.guessedAt = c.guessed
		}
	}
}

// chooseNearby asks a far leader for the extents of the cached files around dir, breadth first, if
// n is the second file in a short time that lacks them. Extents cost little, and save a read one of
// its two round trips.
func (c *FileChoice) chooseNearby(dir, n *Node) {
	if n.listed || !c.f.isFar() {
		return
	}
	before := c.missed
	if c.missed = time.Now(); c.missed.Sub(before) > walkMemory {
		return
	}
	nodes, want := c.f.cache.nodes, min(c.f.namesPerTrip(), int(c.budget.PerRead/cachedWindow))
	queue, seen := []*Node{dir}, map[*Node]bool{dir: true}
	meet := func(other *Node) {
		if other != n && other.canPrefetchExtents() && !other.marks.asked {
			other.marks.asked = true
			c.nearby = append(c.nearby, other.Rec.Ino)
		} else if other != nil && other.Rec.IsDir() && !seen[other] {
			queue, seen[other] = append(queue, other), true
		}
	}
	for visits := 4 * want; len(queue) > 0; queue = queue[1:] {
		for _, e := range queue[0].names {
			if visits--; visits < 0 || len(c.nearby) >= want || c.isFull() {
				return
			}
			meet(nodes[e.Ino])
		}
		meet(nodes[queue[0].Rec.Parent])
	}
}

// followCreationOrder chooses the next inode numbers while a program reads files in that order. It
// needs no names, so it also serves vast directories, and directories with one file each.
func (c *FileChoice) followCreationOrder(n *Node) {
	ino := n.Rec.Ino
	if ino < c.last || ino > c.last+maxInoStep {
		c.steps, c.stepped, c.frontier = 0, 0, 0
	}
	c.last, c.steps, c.stepped, c.frontier = ino, c.steps+1, c.stepped+n.prefetchCost(), max(c.frontier, ino)
	bytes := min(4*c.stepped, c.budget.reach())
	count := lcfs.Ino(min(bytes/(c.stepped/c.steps), maxAhead))
	if c.steps <= orderAfter || c.frontier > ino+count/2 {
		return
	}
	for c.frontier < ino+count && bytes > 0 && !c.isFull() {
		c.frontier++
		if next := c.f.cache.nodes[c.frontier]; next != nil {
			bytes -= c.choose(next)
		} else if c.mayGuessInodes() {
			c.unknown = append(c.unknown, c.frontier)
		}
	}
}

// mayGuessInodes reports whether records may be fetched by their numbers alone. They bring leases,
// which only a far mount returns if they stay unused.
func (c *FileChoice) mayGuessInodes() bool {
	return c.f.isFar() || c.f.cache.leases.held[lcfs.WholeVolume] != nil
}

// FetchExtents returns the extents of the chosen files that are still unread, each with its Origin.
// It leaves out the files for which anything fails: a read of such a file gets the error itself.
func (c *FileChoice) FetchExtents(ctx context.Context) (list []meta.Extent) {
	cache := c.f.cache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	c.chooseUnknown(ctx)
	var missing []lcfs.Ino
	for _, ino := range slices.Concat(c.files, c.nearby) {
		if cache.nodes[ino].canPrefetchExtents() {
			missing = append(missing, ino)
		}
	}
	if len(missing) > 0 {
		_ = cache.readUnlocked(func() error { return c.f.prefetchExtents(ctx, missing) })
	}
	for _, ino := range c.files {
		n := cache.nodes[ino]
		if !n.isSmallFile() || !n.hasNoPendingChanges() || !n.listed || n.windows.of[0] == nil || n.marks.read ||
			n.windows.of[0].rows.count > maxPrefetchedExtents {
			continue
		}
		for e := range n.windows.of[0].rows.all() {
			e.Origin = cmp.Or(e.Origin, n.Rec.FID)
			list = append(list, e)
		}
	}
	return list
}

// maxPrefetchedExtents bounds the extents of a prefetched file. Each may cost a block, which the
// file's size does not show.
const maxPrefetchedExtents = 16

// chooseUnknown fetches the records of c.unknown, and chooses among them. mu is held, but not while
// waiting.
func (c *FileChoice) chooseUnknown(ctx context.Context) {
	if len(c.unknown) == 0 {
		return
	}
	cache, g := c.f.cache, &wire.Get{}
	for _, ino := range c.unknown {
		g.Inodes = append(g.Inodes, uint64(ino))
	}
	bytes := min(4*c.stepped, c.budget.reach())
	_ = cache.readUnlocked(func() error {
		rows, at, err := c.f.getIfFree(ctx, g)
		if err != nil {
			return err
		}
		cache.mu.Lock()
		defer cache.mu.Unlock()
		return cache.installManyInodes(rows, at)
	})
	for i := 0; i < len(c.unknown) && bytes > 0; i++ {
		bytes -= c.choose(cache.nodes[c.unknown[i]])
	}
}
