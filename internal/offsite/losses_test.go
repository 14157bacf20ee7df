package offsite

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// runWithChanges makes n copies, each with a chunk of its own.
func (w *world) runWithChanges(n int) (r Result) {
	w.t.Helper()
	for range n {
		w.replaceLastChunk()
		r = w.run()
	}
	return r
}

// goBackToOldLayout leaves only the files and the memory that 0.4 has.
func (w *world) goBackToOldLayout() {
	maps.DeleteFunc(w.bucket.files, func(name string, _ memoryFile) bool {
		return strings.HasPrefix(name, spareFolder) || name == ledgerName
	})
	w.config.Memory = Memory{Copies: map[uint64]bool{}, Until: time.Now()}
}

func TestOldCopiesGetSpares(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 3
	w.runWithChanges(3)
	w.goBackToOldLayout()
	if r := w.check(true); !r.IsIntact() {
		t.Errorf("before the run, the check finds %+v", r)
	}
	if r := w.runWithChanges(1); r.DamagedObjects > 0 || r.ExpiredCopies != 1 {
		t.Errorf("the run gives %+v", r)
	}
	lost := 0
	for name, f := range w.bucket.files {
		if !strings.HasPrefix(name, spareFolder) && name != markerName && !strings.HasPrefix(string(f.data), "LCFSCHNK") {
			w.bucket.remove(name)
			lost++
		}
	}
	w.wantCopies(2, 3, 4)
	if r := w.run(); r.DamagedCopies > 0 || lost != 1+3+4 || !w.check(true).IsIntact() {
		t.Errorf("after the loss of %d files, the run gives %+v", lost, r)
	}
}

// TestCheckReadsMetadata has so much content that the sample seldom draws a small object.
func TestCheckReadsMetadata(t *testing.T) {
	w := newWorld(t)
	w.addChunk(lcfs.MaxChunkSize)
	w.addChunk(lcfs.MaxChunkSize)
	w.run()
	chunk := w.bucket.files[w.chunk(1).name()]
	w.bucket.store(w.chunk(1).name(), make([]byte, len(chunk.data)), time.Time{})
	want := []string{w.chunk(1).name()}
	for name := range w.bucket.files {
		if segment, ok := strings.CutPrefix(name, spareFolder); ok && strings.HasPrefix(segment, objectsFolder) {
			w.bucket.damageFile(segment, "changed", "")
			want = append(want, segment)
		}
	}
	slices.Sort(want)
	for round := range 8 {
		if r := w.check(false); !slices.Equal(r.Examples, want) || !r.HasRot {
			t.Errorf("the check finds %+v, want %v", r, want)
		}
		if round == 5 {
			w.goBackToOldLayout()
		}
	}
}

func TestCopiesOutlastOldImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, isOld := range []bool{false, true} {
			w := newWorld(t)
			if w.runWithChanges(2); isOld {
				w.goBackToOldLayout()
			}
			image := maps.Clone(w.config.Copies)
			time.Sleep(time.Second)
			later := w.runWithChanges(1).Copy
			w.config.Copies = image
			if r := w.runWithChanges(3); r.StayingCopies != 1 {
				t.Errorf("the run gives %+v", r)
			}
			w.wantCopies(3, 5, 6)

			for _, name := range withSpare(later.Name) {
				w.bucket.remove(name)
				if w.check(false).IsIntact() {
					t.Errorf("the check misses the loss of %s", name)
				}
				if r := w.run(); r.StayingCopies != 1 || r.DamagedObjects != 1 || !w.check(true).IsIntact() {
					t.Errorf("after the loss of %s, the run gives %+v", name, r)
				}
			}
			w.wantCopies(3, 7, 8)

			if w.removeCopy(later); w.run().DamagedCopies != 1 {
				t.Error("the run misses the loss of both files")
			}
			w.config.AcceptLosses = true // as the manual says
			if r := w.run(); r.StayingCopies > 0 || r.DamagedCopies > 0 || !w.check(true).IsIntact() {
				t.Errorf("after the user has deleted the copy, the run gives %+v", r)
			}
			w.wantCopies(9, 10)
		}
	})
}

func TestDeletedCopiesComeBack(t *testing.T) {
	for _, folder := range []string{copiesFolder, ""} {
		w := newWorld(t)
		w.bucket.versions, w.config.Claim.Keep.Last = map[string][]memoryFile{}, 9
		w.runWithChanges(1)
		clear(w.config.Copies)
		w.runWithChanges(2)
		for _, c := range w.listCopies() {
			if w.bucket.remove(c.Name); folder == "" {
				w.removeCopy(c)
			}
		}
		if r := w.check(false); r.IsIntact() || len(r.Copies) != 3 {
			t.Errorf("the check finds %+v", r)
		}
		if r := w.run(); r.DamagedObjects < 3 || r.Copies != 4 || !w.check(true).IsIntact() {
			t.Errorf("the run gives %+v", r)
		}
		w.wantCopies(1, 2, 3, 4)
	}
}

// TestLossesStayKnown: a copy is lost, and another one has a rotten chunk that no later copy needs.
func TestLossesStayKnown(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 9
	lost := w.runWithChanges(1).Copy
	w.runWithChanges(1)
	rotten := w.chunk(w.last).name()
	w.runWithChanges(1)
	w.removeCopy(lost)
	w.bucket.damageFile(rotten, "changed", "")
	if r := w.check(true); r.NewLosses != 2 || !r.HasRot || !r.Copies[0].IsLost() {
		t.Errorf("the check finds %+v", r)
	}
	for _, w.config.CheckAll = range []bool{true, false, false} {
		if r := w.run(); r.DamagedCopies != 2 {
			t.Errorf("the run gives %+v", r)
		}
	}
	for _, w.config.AcceptLosses = range []bool{true, false} {
		if r := w.run(); r.DamagedCopies != 0 || r.DamagedObjects != 0 {
			t.Errorf("after the user has accepted that, the run gives %+v", r)
		}
	}
	if r := w.check(true); r.IsIntact() || r.NewLosses != 0 || r.HasRot || r.Copies[0].BadObjects != 1 {
		t.Errorf("then the check finds %+v", r)
	}
}

func TestDamagedCopyDisplacesNoWholeOne(t *testing.T) {
	w := newWorld(t)
	w.runWithChanges(2)
	w.bucket.remove(w.chunk(w.last).name())
	if r := w.runWithChanges(1); r.DamagedCopies != 1 || r.ExpiredCopies != 0 {
		t.Errorf("the run gives %+v", r)
	}
	w.must(w.restore(w.listCopies()[0]))
	if r := w.runWithChanges(1); r.DamagedCopies != 0 {
		t.Errorf("the next run gives %+v", r)
	}
	w.wantCopies(3, 4)
}

func TestForeignFiles(t *testing.T) {
	w := newWorld(t)
	w.run()
	for _, folder := range []string{"", copiesFolder, objectsFolder, spareFolder + copiesFolder} {
		w.bucket.store(folder+"Thumbs.db", []byte("pictures"), time.Time{})
	}
	if w.runWithChanges(2); !w.check(true).IsIntact() {
		t.Error("the check takes them for damage")
	}
	w.wantCopies(2, 3)
}

func TestRefusalIsNoDamage(t *testing.T) {
	w := newWorld(t)
	w.run()
	for refused := range maps.Clone(w.bucket.files) {
		if strings.HasPrefix(refused, spareFolder) {
			continue
		}
		w.bucket.before = func(op, name string) error {
			if op == "get" && strings.HasSuffix(name, refused) {
				return lcfs.AccessDenied
			}
			return nil
		}
		if _, err := Check(t.Context(), w.bucket, true, nil); lcfs.KindOf(err) != lcfs.AccessDenied {
			t.Errorf("%s is refused, and the check returns %v", refused, err)
		}
		if r := w.wantRunError(lcfs.AccessDenied); r.SentBytes+r.DamagedObjects > 0 {
			t.Errorf("%s is refused, and the run gives %+v", refused, r)
		}
	}
}

func TestRunsReadEverythingBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for range 100 {
			w.addChunk(100)
		}
		w.config.ReadBack, w.config.Every, w.config.IsScheduled = 10*units.Day, units.Day, true
		w.run()
		read := map[string]int{} // no sample reads a spare
		w.bucket.before = func(op, name string) error {
			if op == "get" && strings.HasPrefix(name, spareFolder+objectsFolder) {
				read[name]++
			}
			return nil
		}
		for day := range 10 {
			time.Sleep(units.Day)
			if w.run(); day == 0 && len(read) > 50 {
				t.Errorf("one run reads %d of 102 spares", len(read))
			}
		}
		if len(read) != 102 || slices.Max(slices.Collect(maps.Values(read))) > 2 {
			t.Errorf("ten runs read %v", read)
		}
	})
}

func FuzzLedger(f *testing.F) {
	w := newWorld(f)
	w.runWithChanges(2)
	_, body, _ := strings.Cut(string(w.bucket.files[ledgerName].data), "\n")
	f.Add([]byte(body))
	f.Fuzz(func(t *testing.T, body []byte) {
		w.t = t
		w.bucket.store(ledgerName, append([]byte(formatLedgerHead(body)+"\n"), body...), time.Time{})
		w.check(false)
		for _, c := range w.listCopies() {
			if c.id(); c.hasFile {
				w.must(w.restore(c))
			}
		}
	})
}

func TestRottenMarker(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 9
	w.runWithChanges(2)
	w.config.Claim.Keep.Last = 0
	text := w.bucket.files[markerName].data
	for bit := range 8 * len(text) {
		text[bit/8] ^= 1 << (bit % 8)
		_, _, err := ClaimDestination(t.Context(), w.bucket, w.config.Claim)
		if !strings.Contains(lcfs.RemedyOf(err), "--keep last=9") {
			t.Fatalf("%q gives %v", text, err)
		}
		if bit%50 == 0 && !w.check(false).HasBadMarker {
			t.Errorf("the check accepts %q", text)
		}
		text[bit/8] ^= 1 << (bit % 8)
	}
	copy(text[len(text)-2:], "2")
	if r := w.run(); !r.HasJoinedRules || r.ExpiredCopies > 0 {
		t.Errorf("with another rule in the marker, the run gives %+v", r)
	}
	w.config.Claim.Keep.Last = 1 // a command may change one bit
	_, _, err := ClaimDestination(t.Context(), w.bucket, w.config.Claim)
	w.must(err)
	w.wantCopies(w.run().Copy.Number)
}

// TestLaterOldRunSparesCopies: after the masters have gone back, 0.4 makes a copy elsewhere.
func TestLaterOldRunSparesCopies(t *testing.T) {
	w := newWorld(t)
	w.run()
	w.config.Memory = Memory{Copies: map[uint64]bool{}, Until: time.Now()}
	w.runWithChanges(3)
	w.wantCopies(1, 3, 4)
}

// TestRotOfOldCopies has two chunks that only an old copy needs.
func TestRotOfOldCopies(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 99
	w.addChunk(100)
	first, second := w.chunk(2), w.chunk(3).name()
	w.run()
	delete(w.chunks, 2)
	w.runWithChanges(1)
	good := maps.Clone(w.bucket.files)
	reports := 0
	w.config.ReportLoss = func(uint32, bool) { reports++ }
	w.config.ReadBack, w.config.Every, w.config.IsScheduled = time.Hour, time.Hour, true
	w.bucket.damageFile(first.name(), "changed", "")
	if r := w.run(); reports != 1 || !r.HasReadAll || r.DamagedCopies != 1 {
		t.Errorf("after %d reports, the run gives %+v", reports, r)
	}
	w.config.AcceptLosses = true
	if w.run(); reports != 1 {
		t.Error("known rot makes a run read everything")
	}
	w.config.AcceptLosses, w.config.ReadBack = false, 0
	if w.bucket.remove(second); w.run().DamagedCopies != 1 {
		t.Error("the accepted loss hides a new one")
	}
	w.bucket.store(first.name(), good[first.name()].data, time.Time{})
	w.bucket.store(second, good[second].data, time.Time{})
	if r := w.run(); r.DamagedCopies != 0 || !w.check(false).IsIntact() {
		t.Errorf("both chunks are back, and the run gives %+v", r)
	}

	w.config.ReadBack = time.Hour
	w.bucket.before = func(op, name string) error {
		if op == "get" && name == second {
			return lcfs.AccessDenied
		}
		return nil
	}
	if r := w.wantRunError(lcfs.AccessDenied); r.Copy.Number == 0 || r.DamagedCopies != 0 {
		t.Errorf("the read-back is refused, and the run gives %+v", r)
	}
}

// TestLedgerFollowsFullDestination: the masters have gone back, and no run finds room.
func TestLedgerFollowsFullDestination(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 9
	w.runWithChanges(2)
	image := maps.Clone(w.config.Copies)
	later := w.runWithChanges(1).Copy
	w.config.Copies, w.config.Claim.Keep.Last = image, 1
	w.replaceLastChunk()
	w.bucket.before = func(op, name string) error {
		if op == "put" && strings.Contains(name, objectsFolder) {
			return lcfs.NoSpace
		}
		return nil
	}
	w.wantRunError(lcfs.NoSpace)
	w.bucket.remove(later.Name)
	w.bucket.before, w.config.Claim.Keep.Last = nil, 9
	if r := w.run(); r.DamagedObjects != 1 || r.DamagedCopies > 0 || r.StayingCopies != 1 || r.Copies != 3 {
		t.Errorf("the run gives %+v", r)
	}
}

// TestMakingRoomSparesWholeCopies has no room even for the marker.
func TestMakingRoomSparesWholeCopies(t *testing.T) {
	for how, last := range map[string]uint32{"changed": 1, "dropped": 2} {
		w := newWorld(t)
		w.config.Claim.Keep.Last = 9
		w.runWithChanges(2)
		w.bucket.damageFile(w.chunk(w.last).name(), how, "")
		if how == "dropped" {
			ledger := w.bucket.files[ledgerName]
			w.runWithChanges(1)
			w.bucket.files[ledgerName] = ledger // it does not know the damage
		}
		w.config.Claim.Keep.Last, w.config.Marks = last, []Mark{{HasRot: how == "changed"}}
		w.bucket.before = func(op, _ string) error { return map[string]error{"put": lcfs.NoSpace}[op] }
		w.wantRunError(lcfs.NoSpace)
		if c := w.listCopies()[0]; c.Number != 1 || w.restore(c) != nil {
			t.Errorf("a chunk is %s, and the first copy is %+v", how, c)
		}
	}
}

// TestMendingSparesStayingCopies: the folder of the copies is emptied, and each request that mends
// it fails in turn.
func TestMendingSparesStayingCopies(t *testing.T) {
	for n := range 4 {
		w := newWorld(t)
		w.config.Claim.Keep.Last = 9
		w.runWithChanges(1)
		clear(w.config.Copies)
		w.runWithChanges(1)
		for _, c := range w.listCopies() {
			w.bucket.remove(c.Name)
		}
		w.bucket.before = func(op, name string) error {
			if op == "put" && strings.HasPrefix(name, copiesFolder) {
				if n--; n == -1 {
					return errCut
				}
			}
			return nil
		}
		_, _ = Run(t.Context(), w.config) // it may have fewer requests
		w.bucket.before, w.config.AcceptLosses = nil, true
		if r := w.run(); r.StayingCopies != 1 || w.restoreAll()[0] != 1 {
			t.Errorf("the run gives %+v", r)
		}
	}
}

func TestOutageDeletesNoCopy(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last, w.config.AcceptLosses = 9, true
	old := w.run().Copy
	w.bucket.before = func(op, name string) error {
		if op == "get" && strings.HasSuffix(name, old.Name) {
			return lcfs.IO
		}
		return nil
	}
	w.wantRunError(lcfs.IO)
	w.wantRunError(lcfs.IO)
	if w.bucket.before = nil; w.run().DamagedCopies > 0 {
		t.Error("the copy stays damaged")
	}
	w.wantCopies(1, 2, 3, 4)
}

func TestOnlyMarkerIsLeft(t *testing.T) {
	w := newWorld(t)
	w.config.Marks = []Mark{w.run().Mark}
	maps.DeleteFunc(w.bucket.files, func(name string, _ memoryFile) bool { return name != markerName })
	if !w.check(false).Mark.IsBehind(w.config.Marks) || !w.run().HasGoneBack {
		t.Error("the loss of all copies passes for a new disk")
	}
	if w.bucket.remove(markerName); w.wantRunError(lcfs.Conflict).DamagedObjects != 1 {
		t.Error("the marker is no lost file")
	}
}

// TestRottenLedgersLoseNoCopy: a bucket that has all its copies has not gone back.
func TestRottenLedgersLoseNoCopy(t *testing.T) {
	w := newWorld(t)
	w.config.Marks = []Mark{{Number: w.run().Mark.Number}} // the masters keep no id of a bucket
	for _, name := range withSpare(ledgerName) {
		w.bucket.damageFile(name, "changed", "")
	}
	if w.check(false).Mark.IsBehind(w.config.Marks) {
		t.Error("the check says that the bucket has gone back")
	}
	if r := w.run(); r.HasGoneBack {
		t.Errorf("the run says that the bucket has gone back: %+v", r)
	}
}
