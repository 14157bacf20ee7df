package histories

import (
	"strings"
	"testing"
)

// TestModel holds that the checker accepts what can have happened, and nothing else.
func TestModel(t *testing.T) {
	const a, b, c = perDir, perDir + 1, perDir + 2 // names in A
	file := op{verb: create, at: a, ino: 9}
	for name, test := range map[string]struct {
		ok    bool
		calls []event
	}{
		"seen after it was made":     {true, sequentialCalls(file, op{verb: saw, at: a, ino: 9})},
		"not seen after it was made": {false, sequentialCalls(file, op{verb: saw, at: a})},
		"not seen while it is made":  {true, concurrentCalls(file, op{verb: saw, at: a})},
		"made twice":                 {false, sequentialCalls(file, op{verb: create, at: a, ino: 10})},
		"directory without a number": {true, sequentialCalls(op{verb: mkdir, at: a, number: 1}, op{verb: saw, at: a, ino: 9},
			op{verb: rename, at: a, to: b}, op{verb: saw, at: b, ino: 9})},
		"another directory": {false, sequentialCalls(op{verb: mkdir, at: a, number: 1}, op{verb: saw, at: a, ino: 9},
			op{verb: saw, at: a, ino: 10})},
		"moved and still there": {false, sequentialCalls(file, op{verb: rename, at: a, to: b},
			op{verb: saw, at: a, ino: 9})},
		"moved over another": {true, sequentialCalls(file, op{verb: create, at: b, ino: 10},
			op{verb: rename, at: a, to: b}, op{verb: saw, at: b, ino: 9}, op{verb: counted, ino: 10})},
		"rename without effect": {false, sequentialCalls(file, op{verb: create, at: b, ino: 10},
			op{verb: rename, at: a, to: b}, op{verb: saw, at: a, ino: 9})},
		"two names": {true, sequentialCalls(file, op{verb: link, at: a, to: b}, op{verb: unlink, at: a},
			op{verb: saw, at: b, ino: 9}, op{verb: counted, ino: 9, n: 1})},
		"wrong count": {false, sequentialCalls(file, op{verb: link, at: a, to: b},
			op{verb: counted, ino: 9, n: 1})},
		"removed though not empty":    {false, sequentialCalls(file, op{verb: rmdir, at: 0})},
		"made in a removed directory": {false, sequentialCalls(op{verb: rmdir, at: 0}, file)},
		"whole listing": {true, sequentialCalls(file, op{verb: create, at: c, ino: 10},
			op{verb: listed, at: a, names: [perDir]id{9, 0, 10}})},
		"listing that lacks a name": {false, sequentialCalls(file, op{verb: create, at: c, ino: 10},
			op{verb: listed, at: a, names: [perDir]id{9, 0, 0}})},
		"written bytes": {true, sequentialCalls(file, op{verb: write, ino: 9, n: 1, value: 5},
			op{verb: read, ino: 9, n: 1, value: 5}, op{verb: read, ino: 9, n: 0, value: 0})},
		"old bytes": {false, sequentialCalls(file, op{verb: appended, ino: 9, value: 5},
			op{verb: appended, ino: 9, value: 6}, op{verb: read, ino: 9, n: 1, value: -1})},
		"bytes behind the end": {false, sequentialCalls(file, op{verb: appended, ino: 9, value: 5},
			op{verb: truncate, ino: 9}, op{verb: read, ino: 9, n: 0, value: 5})},
		"snapshot": {true, sequentialCalls(file, op{verb: sameTime, parts: []op{{verb: saw, at: a, ino: 9}, {verb: saw, at: b}}},
			op{verb: rename, at: a, to: b})},
		"snapshot of two moments": {false, concurrentCalls(file, op{verb: rename, at: a, to: b},
			op{verb: sameTime, parts: []op{{verb: saw, at: a, ino: 9}, {verb: saw, at: b, ino: 9}}})},
		"unknown error":         {false, sequentialCalls(op{verb: never})},
		"lost race":             {true, sequentialCalls(file, op{verb: isRaced, at: a, to: a})},
		"lost race for nothing": {false, sequentialCalls(file, op{verb: isRaced, at: b, to: b})},
		"lost change": {true, sequentialCalls(op{verb: create, at: a, ino: 9, maybe: true},
			op{verb: saw, at: a})},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TMPDIR", t.TempDir())
			h := &History{first: initialState([dirs]id{1, 2, 3}), events: test.calls}
			err := h.Check(strings.ReplaceAll(name, " ", "-"))
			if test.ok != (err == nil) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// TestLost checks which changes a mount may have lost when it was cut off from 20 to 30. It may
// have lost a name that it created before, unless it had synced since. An fsync after the mount is
// back does not make that name durable.
func TestLost(t *testing.T) {
	for synced, ok := range map[int64]bool{10: false, 50: true} {
		t.Setenv("TMPDIR", t.TempDir())
		h := &History{first: initialState([dirs]id{1, 2, 3}), lossy: map[int]bool{0: true}, struck: 20, back: 30}
		h.events = []event{
			{client: 0, began: 1, ended: 5, ops: []op{{verb: create, at: perDir, ino: 9}}},
			{client: 0, began: synced, ended: synced + 5, ops: []op{{verb: lock, ino: 2, synced: true}}},
			{client: 1, began: 40, ended: 45, ops: []op{{verb: saw, at: perDir}}},
		}
		if err := h.Check("lost"); ok != (err == nil) {
			t.Errorf("synced at %d: %v", synced, err)
		}
	}
}

// TestLostAtOnce has a mount lose one of two changes that were made at once: the one that began
// first.
func TestLostAtOnce(t *testing.T) {
	h := &History{first: initialState([dirs]id{1, 2, 3}), lossy: map[int]bool{0: true, 1: true},
		struck: 20, back: forever}
	h.events = []event{
		{client: 0, began: 1, ended: 9, ops: []op{{verb: create, at: perDir, ino: 9}}},
		{client: 1, began: 3, ended: 5, ops: []op{{verb: create, at: perDir + 1, ino: 8}}},
		{client: 2, began: 40, ended: 45, ops: []op{{verb: saw, at: perDir}}},
		{client: 2, began: 50, ended: 55, ops: []op{{verb: saw, at: perDir + 1, ino: 8}}},
	}
	if err := h.Check("lost-at-once"); err != nil {
		t.Error(err)
	}
}

// TestBackEarly has a mount lose a name, and make another while it is still taken for cut off. That
// one stays.
func TestBackEarly(t *testing.T) {
	for seen, ok := range map[id]bool{8: true, 0: false} {
		t.Setenv("TMPDIR", t.TempDir())
		h := &History{first: initialState([dirs]id{1, 2, 3}), lossy: map[int]bool{0: true}, struck: 20, back: 60}
		h.events = []event{
			{client: 0, began: 1, ended: 5, ops: []op{{verb: create, at: perDir, ino: 9}}},
			{client: 0, began: 22, ended: 25, ops: []op{{verb: saw, at: perDir, ino: 9}}},
			{client: 0, began: 32, ended: 35, ops: []op{{verb: create, at: perDir + 1, ino: 8}}},
			{client: 1, began: 40, ended: 45, ops: []op{{verb: saw, at: perDir}}},
			{client: 1, began: 50, ended: 55, ops: []op{{verb: saw, at: perDir + 1, ino: 8}}},
			{client: 0, began: 70, ended: 75, ops: []op{{verb: saw, at: perDir + 1, ino: seen}}},
		}
		if err := h.Check("back-early"); ok != (err == nil) {
			t.Errorf("seen as %d: %v", seen, err)
		}
	}
}

// TestRenamesMeet has two renames go opposite ways. The second may do nothing if they met, and only
// then.
func TestRenamesMeet(t *testing.T) {
	for began, ok := range map[int64]bool{12: true, 16: false} {
		t.Setenv("TMPDIR", t.TempDir())
		h := &History{first: initialState([dirs]id{1, 2, 3})}
		h.events = []event{
			{client: 0, began: 1, ended: 5, ops: []op{{verb: create, at: perDir, ino: 9}}},
			{client: 0, began: 10, ended: 15, ops: []op{{verb: rename, at: perDir, to: perDir + 1}}},
			{client: 1, began: began, ended: 18, ops: []op{{verb: rename, at: perDir + 1, to: perDir}}},
			{client: 0, began: 20, ended: 25, ops: []op{{verb: saw, at: perDir + 1, ino: 9}}},
		}
		if err := h.Check("renames-meet"); ok != (err == nil) {
			t.Errorf("the second began at %d: %v", began, err)
		}
	}
}

// sequentialCalls makes calls that come one after another.
func sequentialCalls(ops ...op) (list []event) {
	for i, o := range ops {
		list = append(list, event{client: i, began: int64(10 * i), ended: int64(10*i + 5), ops: []op{o}})
	}
	return list
}

// concurrentCalls makes calls that begin and end at the same moments.
func concurrentCalls(ops ...op) []event {
	list := sequentialCalls(ops...)
	for i := range list {
		list[i].began, list[i].ended = 0, 5
	}
	return list
}
