package consensus

import (
	"errors"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

func openTestVote(t *testing.T, d *disk.Mem, fresh bool) (*voteFile, error) {
	return openVote(d, "d", fresh, func(err error) { t.Errorf("fatal: %v", err) })
}

// A power cut during a change leaves the old or the new value, and one bad sector neither.
func TestVoteIsNeverForgotten(t *testing.T) {
	d := new(disk.Mem)
	v, err := openTestVote(t, d, true)
	if err != nil {
		t.Fatal(err)
	}
	var cuts []*disk.Mem
	var terms []uint64
	rnd := rand.New(rand.NewPCG(1, 1))
	d.Before = func(string, string) error {
		cuts, terms = append(cuts, d.Crash(rnd)), append(terms, v.term)
		return nil
	}
	for term := uint64(1); term <= 50; term++ {
		if err := errors.Join(v.SetUint64([]byte("CurrentTerm"), term),
			v.Set([]byte("LastVoteCand"), []byte{byte(term)})); err != nil {
			t.Fatal(err)
		}
	}
	d.Before = nil
	for i, c := range cuts {
		got, err := openTestVote(t, c, false)
		if err != nil {
			t.Fatal(err)
		}
		if got.nonce != v.nonce || got.term != terms[i] && got.term+1 != terms[i] {
			t.Fatalf("power cut %d in term %d: term %d", i, terms[i], got.term)
		}
	}
	damage := func(offsets ...int64) (*voteFile, error) {
		c := d.Crash(nil)
		f, err := c.OpenFile("d/vote", os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, off := range offsets {
			flipBit(t, f, off)
		}
		return openTestVote(t, c, false)
	}
	for off := range int64(voteCopySize) {
		for _, sector := range []int64{0, voteCopyGap} {
			if got, err := damage(sector + off); err != nil || got.term != 50 || got.candidate[0] != 50 {
				t.Fatalf("bad byte %d: %v", sector+off, err)
			}
		}
	}
	if _, err := damage(9, voteCopyGap+9); !errors.Is(err, lcfs.Corrupt) {
		t.Fatalf("opened with %v", err)
	}
}

// TestVoteIsWhole cuts the power between the two calls with which raft saves a vote, and has a disk
// fail.
func TestVoteIsWhole(t *testing.T) {
	d := new(disk.Mem)
	v, err := openTestVote(t, d, true)
	if err != nil {
		t.Fatal(err)
	}
	give := func(v *voteFile, term uint64, candidate string) error {
		return errors.Join(v.SetUint64([]byte("LastVoteTerm"), term), v.Set([]byte("LastVoteCand"), []byte(candidate)))
	}
	if err := errors.Join(give(v, 5, "m3"), v.SetUint64([]byte("LastVoteTerm"), 7)); err != nil {
		t.Fatal(err)
	}
	kept, err := openTestVote(t, d.Crash(nil), false)
	if err != nil {
		t.Fatal(err)
	}
	if kept.votedTerm != 5 || string(kept.candidate) != "m3" {
		t.Errorf("it has voted for %s in term %d; that was m3 in 5", kept.candidate, kept.votedTerm)
	}
	v.fatal = func(error) {}
	d.Before = func(op, _ string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	}
	if give(v, 8, "m2") == nil {
		t.Fatal("voted without a disk")
	}
	if term, err := v.GetUint64([]byte("LastVoteTerm")); err == nil {
		// raft takes a vote that it reads for one that was given
		t.Errorf("it has voted in term %d", term)
	}
}

func FuzzVote(f *testing.F) {
	v := &voteFile{serial: 3, term: 4, votedTerm: 4, candidate: []byte("m1.0011223344556677")}
	f.Add(v.encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		if v := new(voteFile); v.decode(p) && len(v.candidate) > 255 {
			t.Error("too long")
		}
	})
}

func flipBit(t *testing.T, f disk.File, off int64) {
	t.Helper()
	var p [1]byte
	_, err := f.ReadAt(p[:], off)
	p[0] ^= 1 << (off % 8)
	if _, err2 := f.WriteAt(p[:], off); err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
}
