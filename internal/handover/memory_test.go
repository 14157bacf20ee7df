package handover_test

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
)

const places = 200

// churnRecords is the child of TestKilled. It checks the records that it inherits, and then
// replaces them with records of other sizes until it is killed. Each record has its place and a
// filling byte.
func churnRecords() error {
	m, err := handover.Inherit(os.NewFile(3, "memory"))
	if err != nil {
		return err
	}
	var records [places]handover.Record
	for _, r := range m.Inherited(handover.Buffer) {
		if body := r.Body(); len(body) != int(r.Word(2)) || bytes.Count(body, []byte{byte(r.Word(1))}) != len(body) {
			return fmt.Errorf("the record of place %d is torn", r.Word(0))
		}
		records[r.Word(0)].Replace(r)
	}
	for i, r := range records {
		if !r.Exists() {
			return fmt.Errorf("place %d has no record", i)
		}
	}
	fmt.Println("checked")
	for {
		i := rand.IntN(places)
		records[i].Replace(putRecord(m, i, rand.IntN(2<<rand.IntN(rand.IntN(20)+1))))
	}
}

func putRecord(m *handover.Memory, place, size int) handover.Record {
	fill := byte(rand.Uint32())
	return m.Put(handover.Buffer, bytes.Repeat([]byte{fill}, size), uint64(place), uint64(fill), uint64(size))
}

func TestMain(m *testing.M) {
	if os.Getenv("HANDOVER_CHURN") != "" {
		fmt.Println(churnRecords())
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// TestKilled kills processes at any instruction. Each finds whole records, and misses none.
func TestKilled(t *testing.T) {
	m := handovertest.New(t)
	for i := range places {
		putRecord(m.Memory, i, i)
	}
	for round := range 100 {
		child := exec.Command(os.Args[0])
		child.Env, child.ExtraFiles = append(os.Environ(), "HANDOVER_CHURN=1"), []*os.File{m.File}
		out, err := child.StdoutPipe()
		if err == nil {
			err = child.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		said, _ := bufio.NewReader(out).ReadString('\n')
		time.Sleep(rand.N(3 * time.Millisecond))
		_, _ = child.Process.Kill(), child.Wait()
		if said != "checked\n" {
			t.Fatalf("round %d: %q", round, said)
		}
	}
	if info, err := m.File.Stat(); err != nil || info.Size() > 200<<20 {
		t.Errorf("the file has grown to %d bytes, so slots leak: %v", info.Size(), err)
	}
}

func TestCloseFreesPages(t *testing.T) {
	m := handovertest.New(t)
	var records []handover.Record
	for i := range 80 { // more than one segment
		records = append(records, putRecord(m.Memory, i, 1<<20))
	}
	for i := range records[1:] {
		records[1+i].Drop()
	}
	m.Close()
	info, err := m.File.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if used := info.Sys().(*syscall.Stat_t).Blocks * 512; used > 4<<20 {
		t.Errorf("%d bytes are in use for one record of 1 MiB", used)
	}
	if got := m.Heir(t).Inherited(handover.Buffer); len(got) != 1 || !bytes.Equal(got[0].Body(), records[0].Body()) {
		t.Errorf("%d records are left, want the first", len(got))
	}
}

func TestRefused(t *testing.T) {
	for _, c := range []struct {
		off  int64
		want string
	}{{0, "reads only up to"}, {8, "refused"}, {64<<10 + 63*(1<<20+64<<10), "damaged"}} {
		m := handovertest.New(t)
		putRecord(m.Memory, 0, 1)
		if _, err := m.File.WriteAt([]byte{99, 0, 0, 0, 0, 0, 0, 99}, c.off); err != nil {
			t.Fatal(err)
		}
		if _, err := handover.Inherit(m.File); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("a changed word at %d: %v, want %q", c.off, err, c.want)
		}
	}
}

// TestShortNotes lets the process die before and after a write of a part of its request.
func TestShortNotes(t *testing.T) {
	m := handovertest.New(t)
	var note handover.Note
	note.Begin(m.Memory, 2)
	note.Shorten(3)
	for _, want := range []bool{false, true} {
		next := m.Heir(t).Note(2)
		_, made := next.Change()
		if p := next.Clip([]byte("whole")); made != want || string(p) != "who" || next.IsUnknown() {
			t.Errorf("the note leaves %q, is made: %v, is unknown: %v", p, made, next.IsUnknown())
		}
		note.Made(7)
	}
	if note.Unknown(); !m.Heir(t).Note(2).IsUnknown() {
		t.Error("the count hides an unknown outcome")
	}
}

func TestNotes(t *testing.T) {
	m := handovertest.New(t)
	var notes [3]handover.Note
	for i := range notes {
		notes[i].Begin(m.Memory, uint64(2+2*i))
	}
	notes[0].Made(7)
	notes[1].Made(8)
	notes[2].End()
	notes[2].Made(9) // the masters answer an append after its program was interrupted
	next := m.Heir(t)
	if _, made := next.Note(6).Change(); made {
		t.Error("a note was made after its end")
	}
	next.EndNotes(func(request uint64) bool { return request == 2 })
	last := next.Heir(t)
	if ino, made := last.Note(2).Change(); !made || ino != 7 {
		t.Errorf("the note of an open request says %d, %v after two takeovers", ino, made)
	}
	if _, made := last.Note(4).Change(); made {
		t.Error("the note of an answered request stays")
	}
}
