package changelog

import (
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// findSnapshots returns the ends of the span. ok is false unless both are snapshots.
func (s *span) findSnapshots() (older, newer *snapshotfs.Snapshot, ok bool) {
	older, hasOlder := s.moments[before].(*snapshotfs.Snapshot)
	newer, hasNewer := s.moments[after].(*snapshotfs.Snapshot)
	return older, newer, hasOlder && hasNewer
}

// prefetchPath prefetches the inodes and names of the path, as the later span has left them.
func (s *span) prefetchPath(ctx context.Context) {
	older, newer, ok := s.findSnapshots()
	if !ok {
		return
	}
	inos := append(slices.Concat(s.parents...), s.oldFiles...)
	older.Metadata().BorrowNames(ctx, newer.Metadata(), inos, nil)
}

// prefetchChanges prefetches the changed inodes at both ends, and the names in their directories.
// The edits of these inodes must be loaded. The search meets each error again, if that matters.
func (s *span) prefetchChanges(ctx context.Context, plan diff.Search) {
	older, newer, ok := s.findSnapshots()
	inos, isNarrow := plan.ListInodes()
	if !ok || !isNarrow || len(inos) > metadata.MaxBorrowed {
		return
	}
	_, _ = newer.Attrs(ctx, inos)
	edited := map[lcfs.Ino][]string{}
	for dir, names := range s.ofName {
		edited[dir] = slices.Collect(maps.Keys(names))
	}
	inos = append(inos, plan.ListAncestors()...)
	older.Metadata().BorrowNames(ctx, newer.Metadata(), inos, edited)
}
