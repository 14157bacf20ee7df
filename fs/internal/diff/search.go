package diff

import (
	"context"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// rowsPerInode is the number of rows that the masters search for the cost at which the mount reads
// one changed inode.
const rowsPerInode = 32

// Master is the part of the session that a search needs.
type Master interface {
	Changes(ctx context.Context, from, to uint64, after []byte) (*wire.ChangesReply, error)
	FindNames(context.Context, *wire.FindNames) (*wire.FoundNames, error)
}

// Span is the time between a snapshot and a later moment.
type Span struct {
	Master  Master
	Numbers [2]uint64 // of the snapshots; 0 is the present
	Moments [2]Moment
}

type inoSet = map[lcfs.Ino]struct{}

// Search says where a span has changes. It is valid for all that lies below its directories at
// either end of the span, and for all that lies at either end in a directory that MayDiffer. It
// says nothing of a directory that was below them only in between, or that has got its name during
// the search. MayDiffer is false for such a directory, which needs a search of its own.
type Search struct {
	changed inoSet
	visit   inoSet // the ancestors of changed inodes; nil: unknown
	isWide  bool   // changed is for the whole volume
}

// MayDiffer reports whether an inode's record, its content, its names or the names in it may have
// changed. That includes new and removed inodes, and the top of a project that an end lacks.
func (s Search) MayDiffer(ino lcfs.Ino) bool {
	_, ok := s.changed[ino]
	return ok
}

// MustVisit reports whether a directory, or anything below it, may have changed.
func (s Search) MustVisit(dir lcfs.Ino) bool {
	_, ok := s.visit[dir]
	return ok || s.visit == nil || s.MayDiffer(dir)
}

// ListInodes returns the inodes below the directories that MayDiffer, in order. ok is false if the
// search cannot tell them from those in the rest of the volume.
func (s Search) ListInodes() (inos []lcfs.Ino, ok bool) {
	if s.isWide {
		return nil, false
	}
	return slices.Sorted(maps.Keys(s.changed)), true
}

// ListAncestors returns the directories above the inodes that MayDiffer, as far as they are known.
// Some may lie outside the directories of the search.
func (s Search) ListAncestors() []lcfs.Ino { return slices.Sorted(maps.Keys(s.visit)) }

// Add makes s valid for the directories of a further search in the same span, too.
func (s *Search) Add(further Search) {
	maps.Copy(s.changed, further.changed)
	if s.isWide = s.isWide || further.isWide; s.visit == nil || further.visit == nil {
		s.visit = nil
	} else {
		maps.Copy(s.visit, further.visit)
	}
}

// planner holds the state of PlanSearch.
type planner struct {
	Span
	searched int // rows

	// The changed inodes of the whole volume, as far as they are read.
	all      inoSet
	next     []byte
	hasAll   bool
	hasTried bool // planWide has run
}

// PlanSearch finds the changes at and below some directories, of which it ignores 0. It asks no
// other mount for its pending changes. Damaged rows make the search wider, and cause no error.
func (span Span) PlanSearch(ctx context.Context, below ...lcfs.Ino) (Search, error) {
	below = slices.DeleteFunc(slices.Compact(slices.Clone(below)), func(dir lcfs.Ino) bool { return dir == 0 })
	p := &planner{Span: span, all: inoSet{}}
	return p.planBelow(ctx, below)
}

func (p *planner) newScan(end int, deep bool, dirs []lcfs.Ino) *scan {
	return newScan(p.Master.FindNames, &wire.FindNames{Snapshot: p.Numbers[end], Deep: deep, From: p.Numbers[0],
		To: p.Numbers[1]}, dirs)
}

// planBelow searches the trees of the older end, in which nothing can move meanwhile. All other
// names are in changed directories. A directory that has arrived in one of those is a further tree.
func (p *planner) planBelow(ctx context.Context, below []lcfs.Ino) (Search, error) {
	s, holders := Search{changed: inoSet{}}, inoSet{}
	var dirs []lcfs.Ino // newly found among the changed inodes
	note := func(dir, ino lcfs.Ino, isDir bool) {
		if isDir && !s.MayDiffer(ino) {
			dirs = append(dirs, ino)
		}
		s.changed[ino], holders[dir] = struct{}{}, struct{}{}
	}
	for _, dir := range below {
		note(dir, dir, true)
	}
	for len(dirs) > 0 {
		for trees := p.newScan(0, true, dirs); !trees.isDone(); {
			searched, err := trees.readPage(ctx, note)
			if err != nil {
				return Search{}, err
			}
			if p.searched += searched; !trees.isDone() {
				if wide, ok, err := p.tryWide(ctx); ok || err != nil {
					return wide, err
				}
			}
		}
		changedDirs := p.newScan(1, false, dirs)
		dirs = nil
		if err := changedDirs.readAll(ctx, note); err != nil {
			return Search{}, err
		}
	}
	err := p.markAncestors(ctx, &s, holders, below)
	return s, err
}

// tryWide runs planWide once the search has cost as much as that will.
func (p *planner) tryWide(ctx context.Context) (s Search, ok bool, err error) {
	isCheap := func() bool { return !p.hasTried && len(p.all)*rowsPerInode <= p.searched }
	if !p.hasAll && isCheap() {
		err = p.readChanges(ctx)
	}
	if err != nil || !p.hasAll || !isCheap() {
		return s, false, err
	}
	p.hasTried = true
	if s, ok, err = p.planWide(ctx); lcfs.KindOf(err) == lcfs.Corrupt { // the damage may be elsewhere
		return s, false, nil
	}
	return s, ok, err
}

func (p *planner) readChanges(ctx context.Context) error {
	page, err := p.Master.Changes(ctx, p.Numbers[0], p.Numbers[1], p.next)
	if err != nil {
		return err
	}
	for _, ino := range page.GetInodes() {
		p.all[lcfs.Ino(ino)] = struct{}{}
	}
	p.next, p.hasAll = page.GetNext(), len(page.GetNext()) == 0
	return nil
}

// planWide goes up from all changed inodes of the volume. ok is false if a changed file has a name
// that is neither in the directory of its creation nor in a changed one.
func (p *planner) planWide(ctx context.Context) (s Search, ok bool, err error) {
	holders, likely := inoSet{}, inoSet{}
	missing := map[lcfs.Ino]uint32{} // the number of a file's names that are not found yet
	for part := range slices.Chunk(slices.Sorted(maps.Keys(p.all)), page) {
		attrs, err := ReadAttrs(ctx, p.Moments[0], part...)
		if err != nil {
			return s, false, err
		}
		for ino, a := range attrs {
			if likely[a.Home()] = struct{}{}; a.IsDir() {
				holders[a.Parent] = struct{}{}
			} else {
				missing[ino] = a.Nlink
			}
		}
	}
	for names := p.newScan(0, false, slices.Sorted(maps.Keys(likely))); len(missing) > 0; {
		if names.isDone() {
			return s, false, nil
		}
		_, err := names.readPage(ctx, func(dir, ino lcfs.Ino, _ bool) {
			if countName(missing, ino) {
				holders[dir] = struct{}{}
			}
		})
		if err != nil {
			return s, false, err
		}
	}
	s = Search{changed: p.all, isWide: true}
	err = p.markAncestors(ctx, &s, holders, nil)
	return s, s.visit != nil, err
}

// markAncestors fills s.visit with some directories and their ancestors up to one of tops. The
// older end is enough: a directory that has got a new subdirectory has changed itself.
func (p *planner) markAncestors(ctx context.Context, s *Search, dirs inoSet, tops []lcfs.Ino) error {
	visit := inoSet{}
	for _, dir := range tops {
		visit[dir] = struct{}{}
	}
	for len(dirs) > 0 {
		maps.DeleteFunc(dirs, func(dir lcfs.Ino, _ struct{}) bool { _, done := visit[dir]; return done })
		maps.Copy(visit, dirs)
		parents := inoSet{}
		for part := range slices.Chunk(slices.Sorted(maps.Keys(dirs)), page) {
			attrs, err := ReadAttrs(ctx, p.Moments[0], part...)
			if lcfs.KindOf(err) == lcfs.Corrupt {
				return nil
			} else if err != nil {
				return err
			}
			for _, a := range attrs {
				parents[a.Parent] = struct{}{} // the root is its own parent
			}
		}
		dirs = parents
	}
	s.visit = visit
	return nil
}
