package state

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestOffsiteHold: a run keeps the chunks of deleted files, but only those that its state has.
func TestOffsiteHold(t *testing.T) {
	s := newBackupWorld(t)
	writeAndDelete := func() lcfs.ChunkID {
		f := s.newFile()
		defer s.deleteFile(f)
		return s.storeInNewChunk(false, f)
	}
	s.deleteFile(s.next) // a run also needs the chunks of an emptied volume
	run := s.mustApply(&HoldOffsite{Master: "a"}).Index
	writeAndDelete()
	s.wantHeld("before the scan")
	s.mustApply(&HoldOffsite{Number: run, Below: math.MaxUint64})
	held := writeAndDelete()
	s.mustApply(&HoldOffsite{Number: run, Below: held + 1})
	writeAndDelete()
	s.mustApply(&HoldOffsite{Number: run})
	s.backUp("a", false)
	for range maxBackups {
		s.mustApply(&BeginBackup{Master: "a"})
	}
	s.mustApply(&PutSecrets{Secrets: []byte("new")})
	s.wantHeld("after the scan", held)
	s.mustApply(&HoldOffsite{Number: run, Below: NoChunks})
	s.wantHeld("with full disks")
}

func TestOffsiteLock(t *testing.T) {
	s := newBackupWorld(t)
	want := func(kind lcfs.Kind, k HoldOffsite) uint64 {
		t.Helper()
		return s.applyExpecting(kind, &k).Index
	}
	first := want(0, HoldOffsite{Master: "a"})
	want(lcfs.Busy, HoldOffsite{Master: "b"})
	second := want(0, HoldOffsite{Master: "a"}) // the master has restarted
	want(lcfs.NotFound, HoldOffsite{Number: first})
	s.mustApply(&EndBackup{Number: second})
	want(lcfs.NotFound, HoldOffsite{Number: second})
	want(0, HoldOffsite{Master: "b"})
	s.mustApply(&BeginIncarnation{Incarnation: 9, Term: 9})
	want(0, HoldOffsite{Master: "a"})
}

func TestSegmentsFollowChanges(t *testing.T) {
	s := newBackupWorld(t)
	for i := range 3000 {
		s.mustApply(&SetOption{Name: fmt.Sprint("option ", i), Value: strings.Repeat("x", 1000)})
	}
	seen := map[string]bool{}
	countNew := func() (n int) {
		snapshot, err := s.m.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Release()
		_ = EachSegment(snapshot, func(rows []byte, _ []Chunk) error {
			if !seen[string(rows)] {
				seen[string(rows)] = true
				n++
			}
			return nil
		})
		return n
	}
	all := countNew()
	s.mustApply(&SetOption{Name: "option 11"})
	if changed := countNew(); all < 30 || all > 70 || changed == 0 || changed > 3 {
		t.Errorf("one deleted row changes %d of %d segments", changed, all)
	}
}
