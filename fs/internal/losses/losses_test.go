package losses

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestWhoHears plays scripts of what programs do with one inode. Each handle has a letter; who
// hears of the loss is in upper case.
func TestWhoHears(t *testing.T) {
	for _, c := range []struct{ name, script string }{
		{"fsync: each handle once", "open a, open b, lose, FSYNC a, fsync a, FSYNC b, fsync b"},
		{"each loss", "open a, lose, FSYNC a, lose, lose, FSYNC a, fsync a"},
		{"nothing was lost", "open a, write a, write a, fsync a, close a, sync"},
		{"close: each descriptor, and fsync all the same", "open a, lose, CLOSE a, CLOSE a, FSYNC a, close a"},
		{"close of those who only read", "open a, reads a, lose, close a, FSYNC a"},
		{"write: once, if it had written",
			"open a, write a, open b, lose, write b, WRITE a, write a, FSYNC a, write a, write b, FSYNC b"},
		{"write after fsync", "open a, write a, lose, FSYNC a, write a"},
		{"who comes later, if nobody has heard",
			"open a, lose, end a, open b, open c, FSYNC b, FSYNC c, end b, end c, open d, fsync d, close d"},
		{"who comes later, after a close", "open a, lose, CLOSE a, end a, open b, close b, FSYNC b"},
		{"who comes later, after a write", "open a, write a, lose, WRITE a, end a, open b, write b, CLOSE b"},
		{"who comes later, after an fsync", "open a, open b, lose, FSYNC a, open c, fsync c, close c, FSYNC b"},
		{"sync: once, and takes nothing",
			"open a, lose, lose, SYNC, sync, FSYNC a, end a, lose, SYNC, open b, FSYNC b"},
		{"who ends the mount, if nobody has heard",
			"open a, lose, end a, LEAVE, LEAVE, SYNC, leave, open b, lose, LEAVE, lose, CLOSE b, leave"},
		{"the masters go back", "open a, back, fsync a, change, back, CLOSE a, FSYNC a, fsync a, back, FSYNC a"},
		{"they go back after the last close", "change, open a, back, change, end a, back, sync, open b, back, fsync b"},
		{"they go back under handles without a change",
			"open a, writes a, open b, writes b, open c, writes c, back, WRITE a, write a, FSYNC b, write b, CLOSE c"},
		{"a first write reports only their going back", "open a, writes a, lose, write a, open b, back, lose, WRITE b"},
		{"a write through a later handle", "open a, writes a, back, open b, writes b, write b"},
		{"they go back after the last writer", "open a, open b, writes b, stops b, end b, back, fsync a, sync"},
		{"the inode is gone", "open a, lose, forget, fsync a, end a, open b, fsync b"},
	} {
		l, handles := New(), map[string]*Handle{}
		for step := range strings.SplitSeq(c.script, ", ") {
			what, who, _ := strings.Cut(strings.ToLower(step), " ")
			var err error
			switch h := handles[who]; what {
			case "open":
				handles[who] = l.Open(1)
			case "end":
				l.Close(1)
			case "reads":
				h.Reads()
			case "writes":
				h.BeginWriting()
			case "stops":
				h.EndWriting()
			case "lose":
				l.Add(1, lcfs.NoSpace)
			case "change":
				l.NoteChange(1)
			case "back":
				l.LoseOpenChanges(lcfs.NoSpace)
			case "forget":
				l.Forget(1)
			case "write":
				err = h.Write()
			case "fsync":
				err = h.Fsync()
			case "close":
				err = h.Flush()
			case "sync":
				err = l.Sync()
			case "leave":
				err = l.AnyUnreported()
			default:
				t.Fatal(step)
			}
			if want := step[0] < 'a'; errors.Is(err, lcfs.NoSpace) != want || !want && err != nil {
				t.Errorf("%s: %s gives %v", c.name, step, err)
			}
		}
	}
}

// TestBound loses something of very many inodes: those that are open are told, and the memory
// for the others has an end.
func TestBound(t *testing.T) {
	l := New()
	h := l.Open(1)
	for ino := range lcfs.Ino(3 * maxIdle) {
		l.Add(ino, lcfs.Fenced)
	}
	if len(l.inodes) > maxIdle+1 || l.idle != len(l.inodes)-1 {
		t.Errorf("%d inodes, %d idle", len(l.inodes), l.idle)
	}
	if err := h.Fsync(); !errors.Is(err, lcfs.Fenced) {
		t.Errorf("fsync: %v", err)
	}
	l.Close(1)
	for ino := range l.inodes {
		_ = l.Open(ino).Fsync()
		l.Close(ino)
	}
	if len(l.inodes) != 0 || l.idle != 0 {
		t.Errorf("%d inodes, %d idle, when all have been heard of", len(l.inodes), l.idle)
	}
}

// TestReasons syncs after losses for several reasons: each is named.
func TestReasons(t *testing.T) {
	l := New()
	kinds := []lcfs.Kind{lcfs.NoSpace, lcfs.Fenced, lcfs.Quota}
	for _, k := range slices.Concat(kinds, kinds) {
		l.Add(1, k)
	}
	err := l.Sync()
	for _, k := range kinds {
		if !errors.Is(err, k) {
			t.Errorf("%v does not say %q", err, k)
		}
	}
}
