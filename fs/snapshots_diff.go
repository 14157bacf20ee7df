package fs

import (
	"context"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
)

// Difference describes a file or directory that differs between two snapshots, or between a
// snapshot and the present.
type Difference = diff.Change

// volumeVersion is the present volume or a snapshot of it.
type volumeVersion interface {
	diff.Moment
	finder
}

// Diff returns the differences below a directory between the snapshots from and to. With to = "",
// it compares from with the present. path names the directory at either moment; if it names one at
// both, the moment to has precedence. Kind NotFound: a snapshot or the directory does not exist.
func (v *Volume) Diff(ctx context.Context, from, to, path string) ([]Difference, error) {
	ctx = metadata.ForFewInodes(ctx)
	before, err := v.Snapshot(ctx, from)
	if err != nil {
		return nil, err
	}
	var after volumeVersion = v.ops
	bytes := [2]contentSource{{before.Metadata(), before}, {v.db, v.ops}}
	first, last := before.Number, uint64(0)
	if to == "" {
		err = persistWhatFits(ctx, v.ops) // the list of changed inodes comes from the masters
	} else if s, e := v.Snapshot(ctx, to); e != nil {
		err = e
	} else {
		after, first, last = s, min(first, s.Number), max(first, s.Number)
		bytes[1] = contentSource{s.Metadata(), s}
	}
	if err != nil || first == last {
		return nil, err
	}
	dirs, err := resolveDirAtMoments(ctx, [2]volumeVersion{before, after}, v.top, path)
	if err != nil {
		return nil, err
	}
	search, err := v.planSearch(ctx, first, last, dirs[:]...)
	if err != nil {
		return nil, err
	}
	same := func(ctx context.Context, a Attr) (bool, error) { return sameBytes(ctx, bytes, a) }
	return diff.Compare(ctx, before, after, same, search, dirs)
}

// resolveDirAtMoments returns the directory that path names at each of two moments, or 0 where
// there is none. If that directory exists at both moments, the function returns it for both, even
// if it has moved. Kind NotFound: path leads nowhere at either moment.
func resolveDirAtMoments(ctx context.Context, at [2]volumeVersion, top lcfs.Ino,
	path string) (dirs [2]lcfs.Ino, err error) {
	for i, m := range at {
		dirs[i], err = lookUpPath(ctx, m, top, path)
		if kind := lcfs.KindOf(err); err != nil && kind != lcfs.NotFound && kind != lcfs.NotDir {
			return dirs, err
		}
	}
	if dirs == [2]lcfs.Ino{} {
		return dirs, lcfs.Errorf("find directory", lcfs.NotFound, "the directory exists at neither of the two times")
	}
	for _, i := range []int{1, 0} {
		dir := dirs[i]
		if dir == 0 {
			continue
		}
		other, err := at[1-i].Attrs(ctx, []lcfs.Ino{dir})
		if err != nil {
			return dirs, err
		}
		if other[dir].Nlink > 0 {
			return [2]lcfs.Ino{dir, dir}, nil
		}
	}
	return dirs, nil
}

// planSearch is diff.Span.PlanSearch between the snapshots numbered from and to; 0 is the present.
func (v *Volume) planSearch(ctx context.Context, from, to uint64, below ...lcfs.Ino) (_ diff.Search, err error) {
	span := diff.Span{Master: v.session, Numbers: [2]uint64{from, to}}
	for i, number := range span.Numbers {
		if span.Moments[i], err = v.openTree(ctx, number); err != nil {
			return diff.Search{}, err
		}
	}
	return span.PlanSearch(ctx, below...)
}

// findDirs is diff.FindDirs in the whole volume, at the snapshot with a number; 0 is the present.
func (v *Volume) findDirs(ctx context.Context, snapshot uint64, inos []lcfs.Ino) (map[lcfs.Ino][]lcfs.Ino, error) {
	m, err := v.openTree(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	return diff.FindDirs(ctx, v.session, m, snapshot, v.db.RootIno(), inos)
}
