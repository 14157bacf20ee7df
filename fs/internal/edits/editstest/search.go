package editstest

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"lcfs/fs/internal/diff"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// PlanSearch is diff.Span.PlanSearch between two snapshots; 0 is the present.
func (v *Volume) PlanSearch(ctx context.Context, from, to uint64, below ...lcfs.Ino) (diff.Search, error) {
	return diff.Span{Master: master{v}, Numbers: [2]uint64{from, to},
		Moments: [2]diff.Moment{v.findNumbered(from), v.findNumbered(to)}}.PlanSearch(ctx, below...)
}

// FindDirs is diff.FindDirs in the whole volume, at a snapshot; 0 is the present.
func (v *Volume) FindDirs(ctx context.Context, snapshot uint64, inos []lcfs.Ino) (map[lcfs.Ino][]lcfs.Ino, error) {
	return diff.FindDirs(ctx, master{v}, v.findNumbered(snapshot), snapshot, lcfs.RootIno, inos)
}

func (v *Volume) hasChanged(from, to uint64, ino lcfs.Ino) bool {
	was, is := v.findNumbered(from).inodes[ino], v.findNumbered(to).inodes[ino]
	return was == nil || is == nil || was.V != is.V
}

// Changes is never needed, as FindNames has one page.
func (master) Changes(context.Context, uint64, uint64, []byte) (*wire.ChangesReply, error) {
	return nil, lcfs.E("list changes", lcfs.Invalid, nil)
}

func (m master) FindNames(_ context.Context, q *wire.FindNames) (*wire.FoundNames, error) {
	at := m.findNumbered(q.Snapshot)
	return answerRequest(at, "names", nil, func() (*wire.FoundNames, error) {
		page := &wire.FoundNames{}
		for dirs := q.Dirs; len(dirs) > 0; dirs = dirs[1:] {
			for _, ino := range slices.Sorted(maps.Values(cmp.Or(at.inodes[lcfs.Ino(dirs[0])], &inode{}).names)) {
				isDir := at.inodes[ino].IsDir()
				if slices.Contains(q.Inodes, uint64(ino)) || len(q.Inodes) == 0 && m.hasChanged(q.From, q.To, ino) {
					page.Names = append(page.Names, &wire.FoundName{Dir: dirs[0], Ino: uint64(ino), IsDir: isDir})
				}
				if isDir && q.Deep {
					dirs = append(dirs, uint64(ino))
				}
			}
		}
		return page, nil
	})
}
