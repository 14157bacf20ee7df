package diff

import (
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// PlanSearch returns Search.MustVisit for the whole volume. It reads all changed inodes, which
// Span.PlanSearch avoids.
func PlanSearch(ctx context.Context, before, after Moment, changed map[lcfs.Ino]struct{}) (func(lcfs.Ino) bool, error) {
	c := &volumeSearch{moments: [2]Moment{before, after}, changed: changed, visit: map[lcfs.Ino]struct{}{}}
	return c.mustVisit, c.planSearch(ctx)
}

type volumeSearch struct {
	moments [2]Moment
	changed map[lcfs.Ino]struct{}
	visit   map[lcfs.Ino]struct{} // directories with a change below them; nil: search all
}

func (c *volumeSearch) readAttrs(ctx context.Context, moment int, inos ...lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	return ReadAttrs(ctx, c.moments[moment], inos...)
}

// planSearch finds the directories to search.
func (c *volumeSearch) planSearch(ctx context.Context) error {
	files := map[lcfs.Ino][]lcfs.Ino{} // changed files, by the directory in which they were created
	for part := range slices.Chunk(slices.Collect(maps.Keys(c.changed)), page) {
		was, err := c.readAttrs(ctx, 0, part...)
		if err != nil {
			return err
		}
		is, err := c.readAttrs(ctx, 1, part...)
		if err != nil {
			return err
		}
		for _, ino := range part {
			a, before := was[ino]
			b, after := is[ino]
			if before && after && !a.IsDir() {
				if max(a.Nlink, b.Nlink) > 1 { // its other names may be anywhere
					c.visit = nil
					return nil
				}
				files[b.Parent] = append(files[b.Parent], ino)
			}
			for i, there := range []bool{before && a.IsDir(), after && b.IsDir()} {
				if there {
					if err := c.markAncestors(ctx, i, ino); err != nil {
						return err
					}
				}
			}
		}
	}
	for home, inos := range files {
		if found, err := c.dirHasAll(ctx, home, inos); err != nil {
			return err
		} else if !found {
			c.visit = nil
			return nil
		}
		if err := c.markAncestors(ctx, 1, home); err != nil {
			return err
		}
	}
	return nil
}

// dirHasAll reports whether all these files have names in a directory, after the changes.
func (c *volumeSearch) dirHasAll(ctx context.Context, dir lcfs.Ino, inos []lcfs.Ino) (bool, error) {
	list, _, err := c.moments[1].List(ctx, dir)
	if lcfs.KindOf(err) == lcfs.Stale || IsOmitted(err) {
		return false, nil
	}
	there := map[lcfs.Ino]struct{}{}
	for _, e := range list {
		there[e.Ino] = struct{}{}
	}
	for _, ino := range inos {
		if _, ok := there[ino]; !ok {
			return false, err
		}
	}
	return true, err
}

// markAncestors adds a directory, and its ancestors at the given moment, to the directories to
// search.
func (c *volumeSearch) markAncestors(ctx context.Context, moment int, dir lcfs.Ino) error {
	for dir != 0 {
		if _, done := c.visit[dir]; done {
			return nil
		}
		c.visit[dir] = struct{}{}
		a, err := c.readAttrs(ctx, moment, dir)
		if err != nil {
			return err
		}
		dir = a[dir].Parent // the root is its own parent
	}
	return nil
}

func (c *volumeSearch) mustVisit(dir lcfs.Ino) bool {
	_, ok := c.visit[dir]
	return ok || c.visit == nil
}
