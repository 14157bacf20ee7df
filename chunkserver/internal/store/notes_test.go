package store

import (
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

func leaderOf(term uint64) Leader {
	return Leader{Incarnation: 1, Term: term, Proof: [16]byte{byte(term)}}
}

// restartWith restarts the store on these disks.
func (h *harness) restartWith(dirs ...string) {
	h.t.Helper()
	h.cfg.Disks = dirs
	h.restart()
}

func (h *harness) checkNotes(term uint64, position string) {
	h.t.Helper()
	if got := h.NewestLeader(); got != leaderOf(term) || string(h.Position.Get()) != position {
		h.t.Errorf("leader %+v and position %q, want term %d and %q", got, h.Position.Get(), term, position)
	}
}

func (h *harness) obeyLeader(term uint64, position string) {
	h.t.Helper()
	check(h.t, h.AcceptLeader(leaderOf(term)))
	h.Position.Set([]byte(position))
	h.Position.save(h.Store)
}

// TestNotesOfAnyDisk: each disk knows the fence and the position, and one that was away takes
// nothing back. No two starts have one number.
func TestNotesOfAnyDisk(t *testing.T) { t.Parallel(); synctest.Test(t, testNotesOfAnyDisk) }

func testNotesOfAnyDisk(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	h := newStore(t, a, b)
	h.obeyLeader(5, "five")
	h.restartWith(b)
	h.checkNotes(5, "five")
	boot := h.Boot()
	h.obeyLeader(9, "nine")
	h.restartWith(a)
	h.checkNotes(5, "five")
	if h.Boot() == boot { // by chance, once in a million runs
		t.Errorf("two starts with different disks have the number %d", boot)
	}
	for _, order := range [][]string{{a, b}, {b, a}} {
		h.restartWith(order...)
		h.checkNotes(9, "nine")
		wantKind(t, "a past leader", h.AcceptLeader(leaderOf(8)), lcfs.Fenced)
	}
	time.Sleep(diskPace + time.Second)
	h.restartWith(a)
	h.checkNotes(9, "nine")
}

// TestRottedFence flips each bit of one disk's fence. The others decide.
func TestRottedFence(t *testing.T) {
	t.Parallel()
	whole := appendFence(nil, leaderOf(5), 1)
	for bit := range 8 * len(whole) {
		rotted := slices.Clone(whole)
		rotted[bit/8] ^= 1 << (bit % 8)
		l, _, err := parseFence(rotted)
		if err != nil {
			continue
		}
		if got := chooseNewestLeader([]Leader{leaderOf(5), leaderOf(5), l}); got != leaderOf(5) {
			t.Fatalf("bit %d, of three disks: %+v", bit, got)
		}
		if got := chooseNewestLeader([]Leader{leaderOf(5), l}); leaderOf(5).isBefore(got) {
			t.Errorf("bit %d, of two disks: %+v would keep the present leader out", bit, got)
		}
	}
	h := newStore(t, t.TempDir(), t.TempDir())
	h.obeyLeader(5, "five")
	check(t, os.Truncate(h.disks[0].path(fenceFile), 7))
	h.restart()
	h.checkNotes(5, "five")
}

// TestNotesOnFullDisk: a store whose only disk is full starts, and remembers a new leader.
func TestNotesOnFullDisk(t *testing.T) {
	t.Parallel()
	h := newStore(t, diskOfSize(t, "1m"))
	h.obeyLeader(5, "a long position")
	if err := os.WriteFile(h.disks[0].path("log"), make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal("the disk is not full: ", err)
	}
	h.obeyLeader(6, "six")
	h.restart()
	h.checkNotes(6, "six")
	if sick := h.Usage().Sick; len(sick) > 0 {
		t.Errorf("the disk counts as sick: %v", sick)
	}
}

// TestNotesBesideHangingDisk: a disk that does not answer delays no leader, and catches up.
func TestNotesBesideHangingDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testNotesBesideHangingDisk)
}

func testNotesBesideHangingDisk(t *testing.T) {
	h := newStore(t, t.TempDir(), t.TempDir())
	slow := h.disks[0]
	slow.noting.Lock()
	began := time.Now()
	check(t, h.AcceptLeader(leaderOf(5)))
	if waited := time.Since(began); waited != slowNote {
		t.Errorf("the leader has waited for %v", waited)
	}
	slow.noting.Unlock()
	synctest.Wait()
	h.restartWith(slow.dir)
	h.checkNotes(5, "")
}

// TestUnusableDisk: the store writes nothing into the directory of a missing disk, and counts no
// room there.
func TestUnusableDisk(t *testing.T) {
	t.Parallel()
	present, bare := diskOfSize(t, "256m"), t.TempDir()
	h := newStore(t, present)
	missing := Sick{Dir: bare, Failed: true, Missing: true, Why: "away"}
	h.cfg.Unusable = map[string]Sick{bare: missing}
	h.restartWith(bare, present)
	h.obeyLeader(5, "five")
	h.writeChunks(1, 2)
	if u := h.Usage(); !slices.Equal(u.Sick, []Sick{missing}) || u.Capacity != 256<<20 {
		t.Errorf("%d bytes, and the sick disks %+v", u.Capacity, u.Sick)
	}
	if files, err := os.ReadDir(bare); len(files) > 0 || err != nil {
		t.Errorf("the bare directory has %v, %v", files, err)
	}
}

func TestIdleDiskHangs(t *testing.T) { t.Parallel(); synctest.Test(t, testIdleDiskHangs) }

func testIdleDiskHangs(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	h := newStore(t, a, b)
	time.Sleep(time.Hour / 10)
	slow := h.Store.disks[0]
	slow.noting.Lock() // as a write that does not return
	if time.Sleep(2 * time.Minute); !slices.Equal(h.ListWorkingDisks(), []string{b}) {
		t.Errorf("the working disks are %v", h.ListWorkingDisks())
	}
	before, _ := os.ReadFile(slow.path(pulseNote))
	slow.noting.Unlock()
	time.Sleep(2 * pulsePace)
	after, _ := os.ReadFile(slow.path(pulseNote))
	if len(h.ListWorkingDisks()) != 2 || slices.Equal(before, after) {
		t.Errorf("the working disks are %v, and the pulse went from %q to %q", h.ListWorkingDisks(), before, after)
	}
}
