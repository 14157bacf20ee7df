package diff

import (
	"context"
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// The limits of wire.FindNames.
const (
	maxDirs     = 4096
	maxSearched = 32768 // rows, and wanted inodes
	// A tree's first page is short, because the volume may have few changes.
	firstSearched = 4096
)

type findNames func(context.Context, *wire.FindNames) (*wire.FoundNames, error)

// scan reads the pages of one search for names.
type scan struct {
	find  findNames
	query *wire.FindNames // without the position
	stack []uint64
	after []byte
	limit uint32
}

func newScan(find findNames, query *wire.FindNames, dirs []lcfs.Ino) *scan {
	s := &scan{find: find, query: query, limit: maxSearched}
	if query.Deep {
		s.limit = firstSearched
	}
	for _, dir := range dirs {
		s.stack = append(s.stack, uint64(dir))
	}
	return s
}

func (s *scan) isDone() bool { return len(s.stack) == 0 }

// readPage calls found for each name of the next page, and returns the number of searched rows.
func (s *scan) readPage(ctx context.Context, found func(dir, ino lcfs.Ino, isDir bool)) (int, error) {
	q, kept := s.query, max(0, len(s.stack)-maxDirs)
	page, err := s.find(ctx, &wire.FindNames{Snapshot: q.Snapshot, Deep: q.Deep, Inodes: q.Inodes, From: q.From,
		To: q.To, Dirs: slices.Clone(s.stack[kept:]), After: s.after, Limit: s.limit})
	if err != nil {
		return 0, err
	}
	for _, name := range page.GetNames() {
		found(lcfs.Ino(name.Dir), lcfs.Ino(name.Ino), name.IsDir)
	}
	s.stack, s.after, s.limit = append(s.stack[:kept], page.GetDirs()...), page.GetAfter(), maxSearched
	return int(page.GetSearched()), nil
}

func (s *scan) readAll(ctx context.Context, found func(dir, ino lcfs.Ino, isDir bool)) (err error) {
	for err == nil && !s.isDone() {
		_, err = s.readPage(ctx, found)
	}
	return err
}

// countName reports whether an inode has a missing name, and counts one as found.
func countName(missing map[lcfs.Ino]uint32, ino lcfs.Ino) bool {
	n := missing[ino]
	if missing[ino] = n - 1; n <= 1 {
		delete(missing, ino)
	}
	return n > 0
}

// FindDirs returns the directory of each name that some inodes have at a moment, which has this
// number. A file with a name outside the directory of its creation costs a search below root.
//
// The result lacks the inodes and directories that are damaged or omitted, and it may lack a name
// that moves meanwhile. A caller that needs all names compares their number with Nlink.
func FindDirs(ctx context.Context, master Master, m Moment, snapshot uint64, root lcfs.Ino,
	inos []lcfs.Ino) (map[lcfs.Ino][]lcfs.Ino, error) {
	f := &dirFinder{master: master, snapshot: snapshot, dirs: map[lcfs.Ino][]lcfs.Ino{}}
	for part := range slices.Chunk(inos, maxSearched) {
		attrs, err := ReadAttrsDespite(ctx, m, part,
			func(err error) bool { return IsOmitted(err) || lcfs.KindOf(err) == lcfs.Corrupt },
			func(lcfs.Ino, error) {})
		if err != nil {
			return nil, err
		}
		homes, missing := inoSet{}, map[lcfs.Ino]uint32{}
		for ino, a := range attrs {
			if !a.IsDir() {
				homes[a.Home()], missing[ino] = struct{}{}, a.Nlink
			} else if a.Parent != ino {
				f.dirs[ino] = []lcfs.Ino{a.Parent}
			}
		}
		if err := f.searchDirs(ctx, slices.Sorted(maps.Keys(homes)), false, missing); err != nil {
			return nil, err
		}
		for ino := range missing { // the next search passes the homes again
			missing[ino] = attrs[ino].Nlink
		}
		if err := f.searchDirs(ctx, []lcfs.Ino{root}, true, missing); err != nil {
			return nil, err
		}
	}
	return f.dirs, nil
}

// dirFinder holds the state of FindDirs.
type dirFinder struct {
	master   Master
	snapshot uint64
	dirs     map[lcfs.Ino][]lcfs.Ino
}

// searchDirs finds the names of the inodes in missing anew. It ends once none is missing.
func (f *dirFinder) searchDirs(ctx context.Context, dirs []lcfs.Ino, deep bool, missing map[lcfs.Ino]uint32) error {
	q := &wire.FindNames{Snapshot: f.snapshot, Deep: deep}
	for ino := range missing {
		q.Inodes = append(q.Inodes, uint64(ino))
		delete(f.dirs, ino)
	}
	for s := newScan(f.master.FindNames, q, dirs); len(missing) > 0 && !s.isDone(); {
		_, err := s.readPage(ctx, func(dir, ino lcfs.Ino, _ bool) {
			if countName(missing, ino) {
				f.dirs[ino] = append(f.dirs[ino], dir)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}
