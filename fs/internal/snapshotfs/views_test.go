package snapshotfs

import (
	"testing"

	"lcfs/pkg/lcfs"
)

// TestViews enters snapshots at more places than there can be nodes for. No node comes to stand for
// another snapshot before the kernel has forgotten it.
func TestViews(t *testing.T) {
	v := &views{all: map[uint64]*view{}, ids: map[viewRoot]uint64{}}
	first, err := v.enter(viewRoot{number: 1, dir: 1})
	if again, _ := v.enter(viewRoot{number: 1, dir: 1}); err != nil || again != first {
		t.Fatalf("one place is %d, then %d, %v", first, again, err)
	}
	for dir := range lcfs.Ino(slots - 1) {
		if id, err := v.enter(viewRoot{number: 2, dir: dir}); err != nil || id == first || id == 0 || id > slots {
			t.Fatalf("directory %d is %d, %v", dir, id, err)
		}
	}
	if id, err := v.enter(viewRoot{number: 1, dir: 2}); err != nil || id != first {
		t.Errorf("without room, another place is %d, %v, want %d of the same snapshot", id, err, first)
	}
	if _, err := v.enter(viewRoot{number: 3, dir: 1}); lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("without room, another snapshot gives %v", err)
	}
	if _, err := v.enter(viewRoot{number: 1, dir: 1, backup: true}); lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("without room, Backup shares the view of a named snapshot: %v", err)
	}
	v.countLookup(first)
	v.forget(first, 3)
	if v.find(first).number != 1 {
		t.Error("a node is forgotten that the kernel still has")
	}
	v.forget(first, 1)
	if id, err := v.enter(viewRoot{number: 3, dir: 1}); err != nil || id != first || v.find(id).number != 3 {
		t.Errorf("once there is room, another snapshot is %d, %v", id, err)
	}
}
