package metadata

import (
	"cmp"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// LossHandler receives changes that the mount cannot commit although programs were told of their
// success, so that the handler can save their content. Its methods are called with DB.mu held: they
// must return soon and must not call back.
type LossHandler interface {
	// AddUnmadeFiles receives new files that the masters never accepted, before their data is
	// dropped.
	AddUnmadeFiles([]lcfs.Ino)
	// LostFiles returns the files that have lost data. The next LostChanges has them, too.
	LostFiles() []lcfs.Ino
	// AddLostChanges receives the description of lost changes.
	AddLostChanges(*LostChanges)
}

// LostChanges describes the result of lost changes, as programs saw it.
type LostChanges struct {
	Inodes []Seen
	Names  []Renamed
	Dirs   map[string]meta.Inode // the directories above these inodes and names, by path
	// the session has ended: other mounts may have made changes since without knowing of these
	Ended bool
}

// Seen is an inode as programs saw it.
type Seen struct {
	Rec meta.Inode // has no FID, and only Ino for certain, if the inode was not cached
	// the masters had this version or a later one; 0: they never had the inode, or only without a
	// name
	Told   uint64
	Names  []Place
	Xattrs map[string][]byte // nil: not read; the target of a symbolic link has the empty name
	// SetXattrs says that a lost change had set or removed extended attributes.
	SetXattrs bool
	Copied    bool // a lost change may have brought extents of another file
	// Windows holds the loaded windows. It is set only for a file that has lost data, that had
	// received extents of another file, or that the masters knew without a name.
	Windows map[uint32][]meta.Extent
	Listed  bool // Windows and Unread together list all windows
	// Unread lists windows that were not loaded. If Windows has such a window, too, it has only the
	// extents that lost changes have put there, and these changes may have removed others.
	Unread []uint32
}

// Place is a name in a directory. Path is relative to the root directory; it is empty if the
// directories above were not cached.
type Place struct {
	Dir        lcfs.Ino
	Name, Path string
}

// Renamed lists the names that lost changes had removed from (Old) and given to (New) an inode
// that the masters have.
type Renamed struct {
	Ino      lcfs.Ino
	Old, New []Place
}

// lostBatches holds lost changes that the LossHandler has not received yet. Guarded by DB.mu.
type lostBatches struct {
	cache   *cache
	keep    LossHandler // nil: lost changes are dropped
	batches []*batch
	last    uint64 // moment at which the last batch was lost
}

// add records a lost batch, which deliverIfSettled hands over later. add skips a change that was
// sent alone, because its caller got the error. At the end of a session it records such a change
// too: its nodes have the latest state of inodes that other batches touch.
func (u *lostBatches) add(b *batch, why error) {
	if u.keep == nil || b.lost || b.alone && lcfs.KindOf(why) != lcfs.Fenced {
		return
	}
	b.lost, u.last = true, u.cache.advanceClock()
	if b.sent == 0 { // the batch was still unsent, so it comes last
		b.sent = u.last
	}
	u.batches = append(u.batches, b)
	if lcfs.KindOf(why) == lcfs.Fenced {
		return // Reset follows, and all file data is saved before that
	}
	var unmade []lcfs.Ino
	for _, n := range b.touched {
		if n.told == 0 && n.Rec.IsFile() {
			unmade = append(unmade, n.Rec.Ino)
		}
	}
	u.keep.AddUnmadeFiles(unmade)
}

// deliverIfSettled hands over the lost changes once no batch that may build on them is in flight.
// The masters will refuse such a batch, too.
func (u *lostBatches) deliverIfSettled(inFlight map[*batch]struct{}) {
	if len(u.batches) == 0 {
		return
	}
	for b := range inFlight {
		if !b.alone && b.sent < u.last {
			return
		}
	}
	u.keep.AddLostChanges(u.describeAndClear())
}

// deliverAll hands over everything at the end of a session.
func (u *lostBatches) deliverAll() {
	if u.keep == nil {
		return
	}
	all := u.describeAndClear()
	all.Ended = true
	u.keep.AddLostChanges(all)
}

// Describe passes the files that have lost data to the LossHandler. It returns false, and does
// nothing, while lost batches still wait for batches in flight.
func (v *DB) Describe() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	u := &v.journal.lost
	if len(u.batches) > 0 {
		return false
	}
	u.keep.AddLostChanges(u.describeAndClear())
	return true
}

// lostTree is the cached part of the directory tree, as programs saw it before changes were
// lost.
type lostTree struct {
	cache   *cache
	touched map[lcfs.Ino]*Node          // inodes that lost batches touched; the cache has the others
	wanted  map[lcfs.Ino]describeReason // inodes to describe
	places  map[lcfs.Ino][]Place        // names of directories and wanted inodes; Path is not set
	changes map[nameKey]nameChange      // names that lost batches changed
	got     map[lcfs.Ino]int            // names that the batches gave an inode, minus names removed
	old     map[lcfs.Ino]Place          // former names of directories
	dirs    map[string]meta.Inode
	paths   map[lcfs.Ino]string

	inherited map[lcfs.Ino]*inheritedInode
	copied    map[lcfs.Ino]bool // see Seen.Copied
}

// nameChange holds a name's entry before and after all lost changes. Ino 0 means that the name
// did not exist.
type nameChange struct{ before, after meta.Dentry }

// describeReason says why an inode is described: its data was lost or copied, its extended
// attributes were set, or neither.
type describeReason struct{ data, xattrs bool }

// describeAndClear describes the result of the batches and the files that the LossHandler asks
// for, and drops the batches.
func (u *lostBatches) describeAndClear() *LostChanges {
	batches := u.batches
	u.batches = nil
	return u.describeBatches(batches, u.keep.LostFiles())
}

// DescribePending describes all changes that the masters have not confirmed, as if the session
// ended now, and the given files. The changes stay pending.
func (v *DB) DescribePending(files []lcfs.Ino) *LostChanges {
	v.mu.Lock()
	defer v.mu.Unlock()
	j := v.journal
	batches := slices.Clone(j.lost.batches)
	for b := range j.inFlight {
		if !b.lost {
			batches = append(batches, b)
		}
	}
	if j.next != nil {
		last := *j.next
		last.sent = v.advanceClock()
		batches = append(batches, &last)
	}
	for _, p := range v.promises.list {
		batches = append(batches, p.asBatch())
	}
	all := j.lost.describeBatches(batches, files)
	all.Ended = true
	return all
}

// describeBatches describes the result of the batches, and the files. It overwrites the slice
// batches, and changes nothing else.
func (u *lostBatches) describeBatches(batches []*batch, files []lcfs.Ino) *LostChanges {
	slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(a.sent, b.sent) })
	p := &lostTree{cache: u.cache, touched: map[lcfs.Ino]*Node{}, wanted: map[lcfs.Ino]describeReason{},
		places: map[lcfs.Ino][]Place{}, changes: map[nameKey]nameChange{}, got: map[lcfs.Ino]int{},
		old: map[lcfs.Ino]Place{}, dirs: map[string]meta.Inode{}, paths: map[lcfs.Ino]string{u.cache.rootIno: ""},
		inherited: map[lcfs.Ino]*inheritedInode{}, copied: map[lcfs.Ino]bool{}}
	for _, b := range batches {
		for _, n := range b.touched {
			p.touched[n.Rec.Ino] = n
			if !b.alone {
				p.wanted[n.Rec.Ino] = describeReason{}
			}
		}
		if b.inherited {
			p.mergeInheritedBatch(b)
		}
	}
	batches = slices.DeleteFunc(batches, func(b *batch) bool { return b.alone })
	for _, b := range batches {
		for k := range b.xattrs {
			p.wanted[k.ino] = describeReason{p.wanted[k.ino].data, true}
		}
		for _, ino := range b.copied {
			p.copied[ino] = true
		}
		p.mergeNameChanges(b)
	}
	for _, ino := range slices.AppendSeq(slices.Clip(files), maps.Keys(p.copied)) { // files lacks copies
		p.wanted[ino] = describeReason{true, p.wanted[ino].xattrs}
	}
	p.indexNames()
	all := &LostChanges{Names: p.listRenamed(), Dirs: p.dirs}
	for _, ino := range slices.Sorted(maps.Keys(p.wanted)) {
		// inode numbers grow, so the inodes come in order of creation
		all.Inodes = append(all.Inodes, p.describeInode(ino))
	}
	return all
}

func (p *lostTree) node(ino lcfs.Ino) *Node {
	n := p.touched[ino]
	if n == nil {
		n = p.cache.nodes[ino]
	}
	if n == nil || n.gone && n.Rec.Ino == 0 { // a negative entry, without a record
		return nil
	}
	return n
}

// mergeNameChanges merges the changed names of a batch into the changes of earlier batches.
func (p *lostTree) mergeNameChanges(b *batch) {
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

// indexNames finds the names of all directories and wanted inodes. The lost changes take
// precedence over the cache: a directory that was fetched again after a refusal lacks the refused
// change.
func (p *lostTree) indexNames() {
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

// dirPath returns the path of a directory, even of a removed one. ok is false if the path is not
// cached.
func (p *lostTree) dirPath(dir lcfs.Ino) (path string, ok bool) {
	const unknown = "\x00" // also marks a search in progress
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
	if at = p.withPath(at); at.Path == "" {
		return "", false
	}
	p.paths[dir] = at.Path
	if n := p.node(dir); n != nil {
		p.dirs[at.Path] = n.Rec
	}
	return at.Path, true
}

// withPath fills in the path.
func (p *lostTree) withPath(at Place) Place {
	if above, ok := p.dirPath(at.Dir); !ok {
		return at
	} else if at.Path = at.Name; above != "" {
		at.Path = above + "/" + at.Name
	}
	return at
}

// listRenamed returns the inodes that lost or gained names, except inodes that the masters never
// had.
func (p *lostTree) listRenamed() (list []Renamed) {
	order := slices.SortedFunc(maps.Keys(p.changes),
		func(a, b nameKey) int { return cmp.Or(cmp.Compare(a.dir, b.dir), cmp.Compare(a.name, b.name)) })
	at := map[lcfs.Ino]int{}
	entry := func(ino lcfs.Ino) *Renamed {
		if n := p.node(ino); ino == 0 || n == nil || p.lastAppliedVersion(n) == 0 {
			return &Renamed{} // a dummy outside the list
		}
		if _, ok := at[ino]; !ok {
			at[ino] = len(list)
			list = append(list, Renamed{Ino: ino})
		}
		return &list[at[ino]]
	}
	for _, k := range order {
		if c := p.changes[k]; c.before.Ino != c.after.Ino {
			place := p.withPath(Place{Dir: k.dir, Name: k.name})
			r := entry(c.before.Ino)
			r.Old = append(r.Old, place)
			r = entry(c.after.Ino)
			r.New = append(r.New, place)
		}
	}
	return list
}

// lastAppliedVersion computes Seen.Told.
func (p *lostTree) lastAppliedVersion(n *Node) uint64 {
	if !n.Rec.IsDir() && n.Rec.Nlink > 0 && p.got[n.Rec.Ino] == int(n.Rec.Nlink) {
		return 0
	}
	return n.told
}

func (p *lostTree) describeInode(ino lcfs.Ino) Seen {
	s := Seen{Rec: meta.Inode{Ino: ino}}
	for _, at := range p.places[ino] {
		s.Names = append(s.Names, p.withPath(at))
	}
	slices.SortFunc(s.Names, func(a, b Place) int { return cmp.Compare(a.Path, b.Path) })
	n := p.node(ino)
	if n == nil {
		return s
	}
	s.Rec, s.Told, s.Listed, s.Copied = n.Rec, p.lastAppliedVersion(n), n.listed, p.copied[ino]
	if n.xattrs != nil {
		s.Xattrs = map[string][]byte{}
		for name, x := range n.xattrs {
			s.Xattrs[name] = x.value
		}
	}
	if s.SetXattrs = p.wanted[ino].xattrs; p.wanted[ino].data || s.Told != n.told {
		s.Windows = map[uint32][]meta.Extent{}
		for i, w := range n.windows.of {
			if w.loaded {
				s.Windows[i] = slices.Collect(w.rows.all())
			} else {
				s.Unread = append(s.Unread, i)
			}
		}
	}
	if in := p.inherited[ino]; in != nil && n == &in.node {
		in.describeRows(p.cache, &s)
	}
	return s
}

// noteBatchAnswer updates n.told after the masters have answered a batch.
func (n *Node) noteBatchAnswer(b *batch, err error, now uint64) {
	if err != nil || n.gone {
		return
	}
	if n.toldAt = now; n.batch == nil { // nothing came after b
		n.told = n.Rec.V
	} else {
		n.told = max(n.told, 1)
	}
}
