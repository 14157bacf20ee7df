package metadata

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wait"
)

// A program walks a tree if it lists a directory and then a subdirectory, or uses three
// subdirectories. A far mount then lists the directories that the program will reach next, depth
// first. This file chooses them; fetch_tree_list.go fetches them.
//
// The prefetch lives on credit, counted in names. Each directory that a program enters pays for as
// many names as cost one round trip, and a prefetched directory also pays its own names back twice.
// Requests in flight may overdraw the credit fourfold. So wrong guesses stay in proportion to the
// time that the program has waited anyway.
const (
	nameCost        = 20 * time.Microsecond // to read, send and verify a name with its record
	maxNamesPerTrip = 1024
	dirCost         = 4       // names that cost as much as a request
	minHorizon      = 1024    // names ahead of the programs
	maxSubdirs      = 1 << 14 // of one directory; further ones are not prefetched
	maxPlaces       = 8       // directories from which the prefetch looks ahead; threads walk side by side
	maxClimb        = 64      // ancestors of a place that are examined
	maxWalkedDirs   = 1 << 16
	walkMemory      = 5 * time.Second // a walk is over when no program enters a directory for this long
)

// walk holds what programs have lately done in directories. It is only a hint. Guarded by DB.mu.
type walk struct {
	dirs    map[lcfs.Ino]*walkedDir
	places  []*walkedDir // the directories that programs have entered last, newest first
	moved   time.Time    // when a program last entered a directory
	credit  int          // names
	byName  bool         // programs visit subdirectories by name, not in the order of readdir
	expired int          // prefetched names whose leases went back unused
	scans   uint64       // calls of chooseDirs
	changes treeRewrite
}

type walkedDir struct {
	Entry                // the name and the cookie are set once the parent is expanded
	entered bool         // a program has looked up a name in it, or listed it
	listed  bool         // a program has listed it
	visited int          // subdirectories that programs have entered
	walked  bool         // a program seems to walk the tree that begins here
	fetched bool         // the prefetch has listed it
	skipped bool         // the prefetch cannot list it
	names   int          // 0: none, or unknown
	scan    uint64       // the last scan that has met it
	ahead   []*walkedDir // the subdirectories that no program has entered; nil: not expanded
	byName  bool         // the order of ahead
	changeMarks
}

func (w *walk) dirOf(ino lcfs.Ino) *walkedDir {
	d := w.dirs[ino]
	if d == nil {
		d = &walkedDir{Entry: Entry{Ino: ino}}
		w.dirs[ino] = d
	}
	return d
}

// namesPerTrip returns how many names cost as much as one round trip; 0 if the leader is near.
func (f *fetcher) namesPerTrip() int { return int(min(f.roundTrip()/nameCost, maxNamesPerTrip)) }

// horizon returns how many names the prefetch may be ahead of the programs.
// mu is held.
func (f *fetcher) horizon() int {
	names := 16 * f.namesPerTrip()
	if w := f.trees.walk; w != nil {
		names -= w.expired
	}
	return min(max(names, minHorizon), f.cache.maxNodes/8)
}

// watchForWalk begins to note the directories that programs enter, because one of them has to wait
// for a far leader. Work in the cache alone costs nothing more. mu is held.
func (f *fetcher) watchForWalk(ctx context.Context) {
	if f.trees.walk == nil && f.trees.runs && ctx.Value(upkeepKey{}) == nil {
		f.trees.walk = &walk{dirs: map[lcfs.Ino]*walkedDir{}, moved: time.Now()}
		wait.Wake(f.trees.wake)
	}
}

// enterDir notes that a program looks up a name in a directory, or lists it. mu is held.
func (f *fetcher) enterDir(ino lcfs.Ino, lists bool) {
	w := f.trees.walk
	if w == nil {
		return
	}
	n := f.cache.nodes[ino]
	if n == nil || !n.Rec.IsDir() {
		return
	}
	d := w.dirOf(ino)
	if d.entered && (d.listed || !lists) && (d.ahead != nil || !n.complete) {
		return
	}
	if up := w.dirOf(n.Rec.Parent); up != d {
		if !d.entered {
			w.passSubdir(up, d)
		}
		up.walked = up.walked || up.visited >= 3 || lists && up.listed
	}
	if !d.entered {
		if w.credit += f.namesPerTrip(); d.fetched {
			w.credit += 2 * (dirCost + d.names)
		}
		w.credit = min(w.credit, f.horizon())
	}
	d.entered, d.listed = true, d.listed || lists
	if d.ahead == nil && n.complete {
		w.expandDir(d, n)
	}
	w.moveTo(d)
	wait.Wake(f.trees.wake)
}

// moveTo makes d the first place from which the prefetch looks ahead.
func (w *walk) moveTo(d *walkedDir) {
	w.places = slices.DeleteFunc(w.places, func(p *walkedDir) bool { return p == d })
	w.places, w.moved = slices.Insert(w.places[:min(len(w.places), maxPlaces-1)], 0, d), time.Now()
}

// passSubdir takes d out of the directories ahead, and learns from it in which order programs go.
func (w *walk) passSubdir(up, d *walkedDir) {
	up.visited++
	i := slices.Index(up.ahead, d)
	if i < 0 {
		return
	}
	if i > 0 && d == slices.MinFunc(up.ahead, orderOfDirs(!up.byName)) {
		w.byName = !up.byName
	}
	up.ahead = slices.Delete(up.ahead, i, i+1)
}

func orderOfDirs(byName bool) func(a, b *walkedDir) int {
	if byName {
		return func(a, b *walkedDir) int { return cmp.Compare(a.Name, b.Name) }
	}
	return func(a, b *walkedDir) int { return cmp.Compare(a.Cookie, b.Cookie) }
}

// expandDir notes the subdirectories of a complete directory.
func (w *walk) expandDir(d *walkedDir, n *Node) {
	d.ahead, d.names, d.byName = []*walkedDir{}, n.entries, w.byName
	for name, e := range n.names {
		if e.Ino == 0 || e.Type != meta.TypeDir>>12 || len(d.ahead) == maxSubdirs {
			continue
		}
		if sub := w.dirOf(e.Ino); !sub.entered {
			sub.Name, sub.Cookie = name, cookieOf(e.Name)
			d.ahead = append(d.ahead, sub)
		}
	}
	slices.SortFunc(d.ahead, orderOfDirs(d.byName))
}

// pathToRoot returns d and its cached ancestors, nearest first. mu is held.
func (f *fetcher) pathToRoot(d *walkedDir) []*walkedDir {
	path := []*walkedDir{d}
	for len(path) < maxClimb && d.Ino != f.cache.rootIno {
		n := f.cache.nodes[d.Ino]
		if n == nil || n.gone {
			break
		}
		d = f.trees.walk.dirOf(n.Rec.Parent)
		path = append(path, d)
	}
	return path
}

// treeScan is one look at the directories ahead of the programs.
type treeScan struct {
	f       *fetcher
	w       *walk
	horizon int          // names that the scan may still pass
	missing []*walkedDir // directories to list, the most urgent first
	upgrade []*walkedDir // directories that a program will probably change
}

// chooseDirs looks ahead from each place: into its own tree, and then into those of its ancestors,
// up to the highest that a program walks. mu is held.
func (f *fetcher) chooseDirs() *treeScan {
	s := &treeScan{f: f, w: f.trees.walk, horizon: f.horizon()}
	if s.w.credit <= 0 && s.w.changes.credit <= 0 {
		return s
	}
	s.w.scans++
	for _, place := range s.w.places {
		path := f.pathToRoot(place)
		walked, changed := 0, 0
		for i, d := range path {
			if d.walked {
				walked = i + 1
			}
			if d.rewritten {
				changed = i + 1
			}
		}
		for i, d := range path[:walked] {
			s.scanTree(d, i < changed)
		}
	}
	return s
}

// scanTree visits d and the directories ahead in it. rewritten says that a program changes them.
func (s *treeScan) scanTree(d *walkedDir, rewritten bool) {
	if d.scan == s.w.scans {
		return
	}
	d.scan = s.w.scans
	if rewritten && s.f.shouldUpgrade(d) {
		s.upgrade = append(s.upgrade, d)
	}
	if s.horizon -= dirCost; !d.entered && !d.skipped {
		s.horizon -= d.names
	}
	if d.ahead == nil && !d.skipped && s.f.trees.coming[d.Ino] == nil {
		if n := s.f.cache.nodes[d.Ino]; s.f.cache.hasListing(n) {
			s.w.expandDir(d, n)
		} else if !d.entered {
			s.missing = append(s.missing, d)
		}
	}
	if d.byName != s.w.byName {
		d.byName = s.w.byName
		slices.SortFunc(d.ahead, orderOfDirs(d.byName))
	}
	for _, sub := range d.ahead {
		if s.horizon <= 0 {
			return
		}
		s.scanTree(sub, rewritten)
	}
}

// hasListing reports whether a lease lets the mount trust all names of a directory and, judged by
// one of them, the records of its files.
func (c *cache) hasListing(n *Node) bool {
	if n == nil || !n.complete || n.loose || !c.isLeased(n) {
		return false
	}
	for _, e := range n.names {
		if e.Ino != 0 && e.Type != meta.TypeDir>>12 {
			file := c.nodes[e.Ino]
			return file != nil && c.isLeased(file)
		}
	}
	return true
}

// isLeased reports whether a lease lets the mount trust the record of n.
func (c *cache) isLeased(n *Node) bool {
	l := c.leases.leaseCovering(n)
	return l != nil && (n.batch != nil || l.vouchesFor(n))
}
