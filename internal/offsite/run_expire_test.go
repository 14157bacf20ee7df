package offsite

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/lcfs"
)

func (w *world) refusePuts(kind error, accept func(name string) bool) {
	w.bucket.before = func(op, name string) error {
		if op == "put" && accept(name) {
			return kind
		}
		return nil
	}
}

// TestDefaultReachesFourWeeks looks at each hour of twelve weeks, with runs at several intervals.
func TestDefaultReachesFourWeeks(t *testing.T) {
	const day, warmUp = 24, 35 // hours and days; the first week keeps only its last copy
	start := time.Date(2027, 1, 20, 23, 0, 0, 0, time.UTC)
	for _, every := range []int{1, 6, day} {
		var copies []time.Time
		for hour := range (warmUp + 12*7) * day {
			now := start.Add(time.Duration(hour) * time.Hour)
			if hour%every == 0 {
				copies = append(copies, now)
				expired := retention.ListExpired(DefaultKeep, copies, func(at time.Time) time.Time { return at })
				copies = slices.DeleteFunc(copies, func(at time.Time) bool { return slices.Contains(expired, at) })
			}
			if age := now.Sub(copies[0]); hour >= warmUp*day && age < 28*day*time.Hour {
				t.Fatalf("with a run each %d hours, the oldest copy is %v old at %v", every, age, now)
			}
		}
	}
}

// TestDestinationKeepsItsRule: the default is only for a new destination.
func TestDestinationKeepsItsRule(t *testing.T) {
	released := retention.Rule{Last: 3, Daily: 7, Weekly: 4}
	for first, want := range map[retention.Rule]retention.Rule{{}: DefaultKeep, released: released} {
		w := newWorld(t)
		w.config.Claim.Keep = first
		w.run()
		w.config.Claim.Keep = retention.Rule{}
		w.run()
		if m, err := parseMarker(string(w.bucket.files[markerName].data)); err != nil || m.keep != want {
			t.Errorf("the destination has the rule %q, want %q: %v", m.keep, want, err)
		}
	}
}

// TestPassingDamageExpiresNothing: only the first copy is complete, and loses an object for a time.
func TestPassingDamageExpiresNothing(t *testing.T) {
	w := newWorld(t)
	w.run()
	name := w.chunk(w.last).name()
	w.replaceLastChunk()
	w.broken[w.last] = lcfs.Corrupt
	w.run()
	w.run()
	file := w.bucket.files[name]
	w.bucket.remove(name)
	w.run()
	w.run()
	w.bucket.files[name] = file
	w.run()
	w.wantCopies(1, 5, 6)
}

func TestMakingRoomReadsSpares(t *testing.T) {
	w := newWorld(t)
	w.run()
	first := maps.Clone(w.bucket.files)
	w.runWithChanges(1)
	for name := range maps.Clone(w.bucket.files) {
		if _, isOld := first[name]; !isOld && strings.HasPrefix(name, spareFolder+objectsFolder) {
			w.bucket.damageFile(name, "changed", "")
			w.bucket.remove(strings.TrimPrefix(name, spareFolder))
		}
	}
	w.config.Claim.Keep.Last = 1
	w.refusePuts(lcfs.NoSpace, func(string) bool { return true })
	w.wantRunError(lcfs.NoSpace)
	if c := w.listCopies()[0]; c.Number != 1 || w.restore(c) != nil {
		t.Errorf("the first copy is %+v", c)
	}
}

// TestSpareKeepsStayingCopy: the masters go back, the rule gets stricter, and a file is lost.
func TestSpareKeepsStayingCopy(t *testing.T) {
	w := newWorld(t)
	lost := w.runWithChanges(1).Copy
	w.runWithChanges(1)
	clear(w.config.Copies)
	w.bucket.remove(lost.Name)
	w.config.Claim.Keep.Last = 1
	if r := w.run(); r.DamagedObjects != 1 || r.StayingCopies != 2 {
		t.Errorf("the run gives %+v", r)
	}
	w.wantCopies(1, 2, 3)
}

func TestLostCopyKeepsItsObjects(t *testing.T) {
	for _, accepts := range []bool{false, true} {
		w := newWorld(t)
		w.config.Claim.Keep.Last = 9
		lost := w.runWithChanges(1).Copy
		w.runWithChanges(1)
		files := maps.Clone(w.bucket.files)
		w.removeCopy(lost)
		w.config.AcceptLosses = accepts
		if r := w.run(); (r.FreedObjects > 0) != accepts {
			t.Errorf("the run gives %+v", r)
		}
		if w.bucket.files[lost.Name] = files[lost.Name]; !accepts && w.run().DamagedCopies > 0 {
			t.Error("its file is back, but the copy is damaged")
		}
	}
}

func TestRotOutlastsLedger(t *testing.T) {
	w := newWorld(t)
	w.config.Claim.Keep.Last = 9
	w.addChunk(lcfs.MaxChunkSize) // keeps the samples busy
	w.runWithChanges(1)
	rotten := w.chunk(w.last).name()
	w.runWithChanges(1)
	w.bucket.damageFile(rotten, "changed", "")
	w.config.CheckAll = true
	hasCopy := false
	w.refusePuts(lcfs.AccessDenied, func(name string) bool {
		hasCopy = hasCopy || strings.HasPrefix(name, copiesFolder)
		return hasCopy && name == ledgerName
	})
	if r := w.wantRunError(lcfs.AccessDenied); r.HasReadAll || r.HasCounted {
		t.Errorf("no ledger has the rot, but the masters may forget it: %+v", r)
	}
	w.bucket.before = nil
	w.run()
	w.config.CheckAll = false
	for _, name := range withSpare(ledgerName) {
		w.bucket.remove(name)
	}
	if r := w.run(); r.DamagedCopies != 1 {
		t.Errorf("without the ledgers, the run gives %+v", r)
	}
}

// TestFailedRunAfterGoingBack: the destination has lost its newest copy, and the run fails early.
func TestFailedRunAfterGoingBack(t *testing.T) {
	w := newWorld(t)
	w.run()
	earlier := maps.Clone(w.bucket.files)
	mark := w.run().Mark
	w.bucket.files, w.config.Marks = earlier, []Mark{mark}
	var reported uint32
	w.config.ReportLoss = func(id uint32, _ bool) { reported = id }
	w.refusePuts(lcfs.AccessDenied, func(name string) bool { return strings.HasPrefix(name, copiesFolder) })
	if r := w.wantRunError(lcfs.AccessDenied); reported != mark.ID || r.Mark.ID != mark.ID {
		t.Errorf("the disk is %d, but the run reports %d at once, and %d at its end", mark.ID, reported, r.Mark.ID)
	}
}
