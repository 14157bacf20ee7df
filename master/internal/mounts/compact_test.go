package mounts

import (
	"testing"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestCompactor finds a mount that may change the volume, among others that only read it.
func TestCompactor(t *testing.T) {
	reads, writes := &mountStream{sid: lcfs.SessionID{1}, readOnly: true}, &mountStream{sid: lcfs.SessionID{2}}
	all := &Mounts{table: sessions.New(time.Now(), 1, nil), byID: map[lcfs.SessionID]*mountStream{reads.sid: reads}}
	c, files := &wire.Compact{Windows: []*wire.WindowRef{{Ino: 11}}}, []sessions.Opened{{Ino: 11, Dir: 10}}
	if _, ok := all.assignWindows(c, files); ok {
		t.Error("a mount that is read-only is to empty chunks")
	}
	all.byID[writes.sid] = writes
	for range 20 { // a map is gone through in any order
		if parts, _ := all.assignWindows(c, files); parts[writes] == nil {
			t.Fatal("the mount that writes is not asked to empty chunks")
		}
	}
}

// TestCompactorHasTheLease asks the mount that may write in a directory to move what its files have
// in chunks: it may have more to write there, for which there is no room before.
func TestCompactorHasTheLease(t *testing.T) {
	writes, other := &mountStream{sid: lcfs.SessionID{1}}, &mountStream{sid: lcfs.SessionID{2}}
	all := &Mounts{table: sessions.New(time.Now(), 1, []lcfs.SessionID{writes.sid, other.sid}),
		byID: map[lcfs.SessionID]*mountStream{writes.sid: writes, other.sid: other}}
	all.table.GrantNewDirs(writes.sid, []lcfs.Ino{10})
	all.table.GrantNewDirs(other.sid, []lcfs.Ino{20})
	c := &wire.Compact{Chunks: []uint64{7}, Windows: []*wire.WindowRef{{Ino: 11}, {Ino: 21}, {Ino: 12}, {Ino: 31}}}
	parts, _ := all.assignWindows(c, []sessions.Opened{{Dir: 10}, {Dir: 20}, {Dir: 10}, {Dir: 30}})
	asked := map[uint64]*mountStream{}
	for m, part := range parts {
		for _, w := range part.Windows {
			asked[w.Ino] = m
		}
	}
	if asked[11] != writes || asked[12] != writes || asked[21] != other || asked[31] == nil {
		t.Errorf("mounts %v are asked, want %p for 11 and 12, %p for 21, and any for 31", asked, writes, other)
	}
}
