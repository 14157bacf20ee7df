package fs

import (
	"context"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// loopLister has only directories that lie in themselves.
type loopLister struct {
	lister
	calls int
}

func (l *loopLister) GetAttr(_ context.Context, dir lcfs.Ino) (ops.Attr, error) {
	if l.calls++; l.calls > 100 {
		return ops.Attr{}, lcfs.Limit
	}
	return ops.Attr{Inode: meta.Inode{Ino: dir, Parent: dir, Nlink: 3}}, nil
}

func (*loopLister) List(_ context.Context, dir lcfs.Ino) ([]metadata.Entry, lcfs.Ino, error) {
	return []metadata.Entry{{Name: "self", Ino: dir, Type: meta.TypeDir >> 12}}, dir, nil
}

// TestNoPathIntoCycle: 'lcfs project list' looks for the path of each project.
func TestNoPathIntoCycle(t *testing.T) {
	f := pathFinder{root: lcfs.RootIno, in: &loopLister{}, names: map[lcfs.Ino]map[lcfs.Ino]string{}}
	if path, err := f.dirPath(t.Context(), 7); lcfs.KindOf(err) != lcfs.Stale {
		t.Errorf("got %q, %v", path, err)
	}
}
