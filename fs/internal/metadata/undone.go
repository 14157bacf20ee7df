package metadata

import (
	"cmp"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Keeper is told of changes that programs had an answer to and that are undone, so that
// somebody can keep what they had made. Its methods are called with Volume.mu held: they must
// return soon and not call back.
type UndoneHandler interface {
	// Unmade is told of files that never came to be, before anything that was written to them is
	// dropped.
	Unmade([]lcfs.Ino)
	// Files gives the files of which data was lost: Undone has to describe them too.
	Files() []lcfs.Ino
	Undone(*Undone)
}

// Undone is what changes that are undone had made, as programs saw it.
type Undone struct {
	Inodes []Seen
	Names  []Renamed
	Dirs   map[string]meta.Inode // the directories on the paths of all these, by path
	// with the session: what others did meanwhile, they did without knowing of this
	Ended bool
}

// Seen is an inode as programs saw it.
type Seen struct {
	Rec meta.Inode // only Ino is set if nothing else was in memory
	// the masters had it in this version, or a later one; 0: they never had it, or without a name
	Told   uint64
	Names  []Place
	Xattrs map[string][]byte // nil: not read; the target of a symbolic link has the empty name
	// SetXattrs says that some of them had been set or removed.
	SetXattrs bool
	// of a file that data was lost of, that had got bytes of others, or that the masters knew
	// without a name: those of which the extents were read
	Windows map[uint32][]meta.Extent
	Listed  bool // there are no other windows, but for those in Unread
	Unread  []uint32
}

// Place is a name in a directory. Path is from the root directory, without a slash in front; ""
// if that was not in memory.
type Place struct {
	Dir        lcfs.Ino
	Name, Path string
}

// Renamed is an inode that the masters have, and the names that it had lost and got.
type Renamed struct {
	Ino      lcfs.Ino
	Old, New []Place
}

// undoneBatches are changes that are undone and of which the Keeper has not heard. Guarded by
// Volume.mu.
type undoneBatches struct {
	cache   *cache
	keep    UndoneHandler // nil: what is undone is forgotten
	batches []*batch
	last    uint64 // moment at which the last of them was undone
}

// add notes a batch that is undone; tell tells of it. Of changes that were waited for those who
// made them have heard, but at the end of a session they have the latest state of what others are
// about.
func (u *undoneBatches) add(b *batch, why error) {
	if u.keep == nil || b.undone || b.alone && lcfs.KindOf(why) != lcfs.Fenced {
		return
	}
	b.undone, u.last = true, u.cache.tick()
	if b.sent == 0 { // it was still gathering, so it comes last
		b.sent = u.last
	}
	u.batches = append(u.batches, b)
	if lcfs.KindOf(why) == lcfs.Fenced {
		return // Reset follows, before which all data is put by
	}
	var unmade []lcfs.Ino
	for _, n := range b.touched {
		if n.told == 0 && n.Rec.IsFile() {
			unmade = append(unmade, n.Rec.Ino)
		}
	}
	u.keep.Unmade(unmade)
}

// tell hands over what was undone, once nothing is under way any more that was built on it: it will
// be refused too.
func (u *undoneBatches) tell(inFlight map[*batch]struct{}) {
	if len(u.batches) == 0 {
		return
	}
	for b := range inFlight {
		if !b.alone && b.sent < u.last {
			return
		}
	}
	u.keep.Undone(u.snapshot())
}

// tellAll hands over everything at the end of a session.
func (u *undoneBatches) tellAll() {
	if u.keep == nil {
		return
	}
	all := u.snapshot()
	all.Ended = true
	u.keep.Undone(all)
}

// Describe tells the Keeper about the files of which data was lost. It is false if
// others have to be waited for.
func (v *DB) Describe() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	u := &v.journal.undone
	if len(u.batches) > 0 {
		return false
	}
	u.keep.Undone(u.snapshot())
	return true
}

// snapshot is the tree as programs saw it before changes were undone, as far as it is in memory.
type undoneTree struct {
	cache   *cache
	touched map[lcfs.Ino]*Node   // by what is undone; all others are as they are now
	wanted  map[lcfs.Ino]want    // what is to be described
	places  map[lcfs.Ino][]Place // of directories, and of what is wanted; Path is not set
	changes map[nameKey]ends     // of names, by what is undone
	got     map[lcfs.Ino]int     // how many more names that gave an inode than it took away
	old     map[lcfs.Ino]Place   // that directories had before
	dirs    map[string]meta.Inode
	paths   map[lcfs.Ino]string
}

// ends is what a name stood for before all changes and after them; 0: nothing.
type ends struct{ before, after meta.Dentry }

// want says why somebody has to hear of an inode: data of it was lost or copied, extended
// attributes had been set, or something else.
type want struct{ data, xattrs bool }

// snapshot describes what the batches had made, and the files that the Keeper asks for, and forgets
// the batches.
func (u *undoneBatches) snapshot() *Undone {
	batches := u.batches
	u.batches = nil
	slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(a.sent, b.sent) })
	p := &undoneTree{cache: u.cache, touched: map[lcfs.Ino]*Node{}, wanted: map[lcfs.Ino]want{},
		places: map[lcfs.Ino][]Place{}, changes: map[nameKey]ends{}, got: map[lcfs.Ino]int{}, old: map[lcfs.Ino]Place{},
		dirs: map[string]meta.Inode{}, paths: map[lcfs.Ino]string{lcfs.RootIno: ""}}
	for _, b := range batches {
		for _, n := range b.touched {
			p.touched[n.Rec.Ino] = n
			if !b.alone {
				p.wanted[n.Rec.Ino] = want{}
			}
		}
	}
	batches = slices.DeleteFunc(batches, func(b *batch) bool { return b.alone })
	for _, b := range batches {
		for k := range b.xattrs {
			p.wanted[k.ino] = want{p.wanted[k.ino].data, true}
		}
		for k, c := range b.extents {
			if c.has && c.after.Origin != (lcfs.FID{}) { // nothing was written, so no data is lost
				p.wanted[k.Ino] = want{true, p.wanted[k.Ino].xattrs}
			}
		}
		p.change(b)
	}
	for _, ino := range u.keep.Files() {
		p.wanted[ino] = want{true, p.wanted[ino].xattrs}
	}
	p.index()
	all := &Undone{Names: p.renamed(), Dirs: p.dirs}
	for _, ino := range slices.Sorted(maps.Keys(p.wanted)) {
		// numbers grow: what was made first comes first
		all.Inodes = append(all.Inodes, p.seen(ino))
	}
	return all
}

func (p *undoneTree) node(ino lcfs.Ino) *Node {
	n := p.touched[ino]
	if n == nil {
		n = p.cache.nodes[ino]
	}
	if n == nil || n.gone && n.Rec.Ino == 0 { // it is known not to exist, and no more
		return nil
	}
	return n
}

// change adds the names of a batch to those before it.
func (p *undoneTree) change(b *batch) {
	for k, c := range b.names {
		e, again := p.changes[k]
		if !again && c.had {
			e.before = c.before
		}
		if e.after = (meta.Dentry{}); c.has {
			e.after = c.after
		}
		p.changes[k] = e
		if c.had && c.before.Type == meta.TypeDir>>12 {
			p.old[c.before.Ino] = Place{Dir: k.dir, Name: k.name}
		}
	}
}

// index finds the names of all directories, and of what is wanted. A directory that was read again
// after a first change of it had been refused lacks that one; so changes come first.
func (p *undoneTree) index() {
	note := func(k nameKey, e *meta.Dentry) {
		_, wanted := p.wanted[e.Ino]
		if e.Ino != 0 && (wanted || e.Type == meta.TypeDir>>12) {
			p.places[e.Ino] = append(p.places[e.Ino], Place{Dir: k.dir, Name: k.name})
		}
	}
	for k, c := range p.changes {
		note(k, &c.after)
		p.got[c.after.Ino]++
		p.got[c.before.Ino]--
	}
	look := func(dir lcfs.Ino, n *Node) {
		for name, e := range n.names {
			k := nameKey{dir, name}
			if _, changed := p.changes[k]; !changed {
				note(k, &e.Dentry)
			}
		}
	}
	for ino, n := range p.touched {
		look(ino, n)
	}
	for ino, n := range p.cache.nodes {
		if _, other := p.touched[ino]; !other {
			look(ino, n)
		}
	}
}

// path returns the way to a directory, also to one that was removed. ok is false if it is not in
// memory.
func (p *undoneTree) path(dir lcfs.Ino) (path string, ok bool) {
	const unknown = "\x00" // or being looked for
	if path, ok = p.paths[dir]; ok {
		return path, path != unknown
	}
	p.paths[dir] = unknown
	at, known := p.old[dir]
	if places := p.places[dir]; len(places) > 0 {
		at, known = places[0], true
	}
	if !known {
		return "", false
	}
	if at = p.place(at); at.Path == "" {
		return "", false
	}
	p.paths[dir] = at.Path
	if n := p.node(dir); n != nil {
		p.dirs[at.Path] = n.Rec
	}
	return at.Path, true
}

// place fills in the path.
func (p *undoneTree) place(at Place) Place {
	if above, ok := p.path(at.Dir); !ok {
		return at
	} else if at.Path = at.Name; above != "" {
		at.Path = above + "/" + at.Name
	}
	return at
}

// renamed returns what has lost or got names, but for inodes that the masters never had.
func (p *undoneTree) renamed() (list []Renamed) {
	order := slices.SortedFunc(maps.Keys(p.changes),
		func(a, b nameKey) int { return cmp.Or(cmp.Compare(a.dir, b.dir), cmp.Compare(a.name, b.name)) })
	at := map[lcfs.Ino]int{}
	entry := func(ino lcfs.Ino) *Renamed {
		if n := p.node(ino); ino == 0 || n == nil || p.told(n) == 0 {
			return &Renamed{} // is not listed
		}
		if _, ok := at[ino]; !ok {
			at[ino] = len(list)
			list = append(list, Renamed{Ino: ino})
		}
		return &list[at[ino]]
	}
	for _, k := range order {
		if c := p.changes[k]; c.before.Ino != c.after.Ino {
			place := p.place(Place{Dir: k.dir, Name: k.name})
			r := entry(c.before.Ino)
			r.Old = append(r.Old, place)
			r = entry(c.after.Ino)
			r.New = append(r.New, place)
		}
	}
	return list
}

// told is Seen.Told.
func (p *undoneTree) told(n *Node) uint64 {
	if !n.Rec.IsDir() && n.Rec.Nlink > 0 && p.got[n.Rec.Ino] == int(n.Rec.Nlink) {
		return 0
	}
	return n.told
}

func (p *undoneTree) seen(ino lcfs.Ino) Seen {
	s := Seen{Rec: meta.Inode{Ino: ino}}
	for _, at := range p.places[ino] {
		s.Names = append(s.Names, p.place(at))
	}
	slices.SortFunc(s.Names, func(a, b Place) int { return cmp.Compare(a.Path, b.Path) })
	n := p.node(ino)
	if n == nil {
		return s
	}
	s.Rec, s.Told, s.Listed = n.Rec, p.told(n), n.listed
	if n.xattrs != nil {
		s.Xattrs = map[string][]byte{}
		for name, x := range n.xattrs {
			s.Xattrs[name] = x.value
		}
	}
	if s.SetXattrs = p.wanted[ino].xattrs; !p.wanted[ino].data && s.Told == n.told {
		return s
	}
	s.Windows = map[uint32][]meta.Extent{}
	for i, w := range n.windows.of {
		if w.loaded {
			s.Windows[i] = slices.Clone(w.rows)
		} else {
			s.Unread = append(s.Unread, i)
		}
	}
	return s
}

// heard notes which version of the inode the masters have, now that they have answered a batch.
func (n *Node) heard(b *batch, err error, now uint64) {
	if err == nil {
		n.toldAt = now
	}
	switch {
	case err != nil:
	case n.batch == nil: // nothing came after b
		n.told = n.Rec.V
	default:
		n.told = max(n.told, 1)
	}
}
