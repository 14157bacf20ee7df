package undo

import (
	"context"
	"strconv"
	"testing"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const largeDir, emptyDir lcfs.Ino = 2, 3

// countingTree counts the listings of each directory. Only largeDir has names.
type countingTree struct {
	Tree
	lists map[lcfs.Ino]int
}

func (countingTree) Attrs(_ context.Context, inos []lcfs.Ino) (map[lcfs.Ino]ops.Attr, error) {
	all := map[lcfs.Ino]ops.Attr{}
	for _, ino := range inos {
		all[ino] = ops.Attr{Inode: meta.Inode{Ino: ino, Mode: meta.TypeDir, Nlink: 2}}
	}
	return all, nil
}

func (c countingTree) List(_ context.Context, dir lcfs.Ino) (list []metadata.Entry, parent lcfs.Ino, err error) {
	c.lists[dir]++
	if dir == largeDir {
		list = make([]metadata.Entry, maxLaterNames+1)
	}
	for i := range list {
		list[i] = metadata.Entry{Name: strconv.Itoa(i), Ino: 4}
	}
	return list, lcfs.RootIno, nil
}

// TestListingsStay exceeds the limit of names. Only the later snapshots lose their listings. A
// second listing of the present could differ from the first, on which the plan already rests.
func TestListingsStay(t *testing.T) {
	const later, present = base + 1, base + 2
	s1, s2, now := map[lcfs.Ino]int{}, map[lcfs.Ino]int{}, map[lcfs.Ino]int{}
	trees := []Tree{countingTree{lists: now}, countingTree{lists: s1}, countingTree{lists: s2}}
	m := newMoments(t.Context(), Config{Moments: []Moment{{"s1", 1}, {"s2", 2}, {}},
		Open: func(_ context.Context, number uint64) (Tree, error) { return trees[number], nil }})
	m.listDir(base, emptyDir)
	m.listDir(present, emptyDir)
	m.listDir(later, emptyDir)
	m.listDir(later, largeDir)
	m.listDir(later, lcfs.RootIno) // finds the limit exceeded
	for moment := range m.Moments {
		m.listDir(moment, emptyDir)
	}
	if got, want := [3]int{s1[emptyDir], s2[emptyDir], now[emptyDir]}, [3]int{1, 2, 1}; got != want || m.err != nil {
		t.Errorf("the base, the later snapshot and the present were listed %v times, want %v; %v", got, want, m.err)
	}
}
