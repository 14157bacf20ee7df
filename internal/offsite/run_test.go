package offsite

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/retention"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

func TestRunSendsOnlyChanges(t *testing.T) {
	w := newWorld(t)
	w.run()
	if r := w.run(); r.SentObjects != 0 {
		t.Errorf("a run without changes sends %d objects", r.SentObjects)
	}
	w.replaceLastChunk()
	w.config.Claim.Keep = retention.Rule{} // the destination remembers the rule
	if r := w.run(); r.SentObjects != 3 || r.FreedObjects != 0 || r.ExpiredCopies != 1 {
		t.Errorf("after a change: %+v", r)
	}
	if r := w.run(); r.FreedObjects != 3 {
		t.Errorf("the last copy of a chunk expires: %+v", r)
	}
	w.wantCopies(3, 4)
}

// TestRunFailsAtEachRequest also breaks each listing at each entry. Either one request fails, or
// the machine loses power there.
func TestRunFailsAtEachRequest(t *testing.T) {
	for _, power := range []bool{false, true} {
		w := newWorld(t)
		w.run()
		w.run()
		for n, left := 0, -1; left < 0; n++ {
			w.replaceLastChunk()
			left = n
			w.bucket.before = func(string, string) error {
				if left--; left == -1 || left < 0 && power {
					return errCut
				}
				return nil
			}
			if _, err := Run(t.Context(), w.config); (err != nil) != (left < 0) {
				t.Fatalf("request %d fails, and the run returns %v", n, err)
			}
			if w.bucket.before = nil; power {
				w.bucket.cutPower()
			}
			if r := w.check(true); !r.IsIntact() {
				t.Fatalf("request %d fails, and the check finds %+v", n, r)
			}
			if numbers := w.restoreAll(); len(numbers) < 2 {
				t.Fatalf("request %d fails, and the copies %v are left", n, numbers)
			}
			w.replaceLastChunk()
			if r := w.run(); r.DamagedObjects > 0 || r.DamagedCopies+r.StayingCopies > 0 {
				t.Fatalf("request %d fails, and the next run finds %+v", n, r)
			}
			const others = 1 + 2 + 2*2 + 3 // the marker, the ledgers, two copies, the spare segments
			if r := w.check(false); !r.IsIntact() || len(w.bucket.files) != others+int(r.Objects) {
				t.Fatalf("the run after the failure of request %d leaves %d files: %+v", n, len(w.bucket.files), r)
			}
		}
	}
}

var damages = map[string]func(data, other []byte) []byte{
	"dropped": func(_, _ []byte) []byte { return nil },
	"emptied": func(data, _ []byte) []byte { return data[:0] },
	"cut":     func(data, _ []byte) []byte { return data[:len(data)/2] },
	"swapped": func(_, other []byte) []byte { return other },
	"changed": func(data, _ []byte) []byte { return append([]byte{^data[0]}, data[1:]...) },
}

// damageFile keeps the file's time, as a bad disk does.
func (b *memoryBucket) damageFile(name, how, other string) {
	f := b.files[name]
	f.data = damages[how](f.data, b.files[other].data)
	if b.remove(name); f.data != nil {
		b.files[name] = f
	}
}

// TestDamagedObjects damages each file in turn. Only the loss of a chunk costs anything.
func TestDamagedObjects(t *testing.T) {
	for how := range damages {
		w := newWorld(t)
		w.config.Claim.Keep.Last = 1
		w.config.ReadBack, w.config.Every, w.config.IsScheduled = time.Hour, time.Hour, true
		c := w.run().Copy
		for i := range len(w.bucket.files) {
			names := slices.Sorted(maps.Keys(w.bucket.files))
			name := names[i]
			if name == markerName {
				continue
			}
			w.bucket.damageFile(name, how, markerName)
			isChunk := name == w.chunk(1).name() || name == w.chunk(2).name()
			if err := w.restore(w.listCopies()[0]); isChunk && !isDamage(err) || !isChunk && err != nil {
				t.Errorf("%s is %s: the restore returns %v", name, how, err)
			}
			if r := w.check(false); r.IsIntact() || (r.Copies[0].BadObjects == 1) != isChunk || r.NewLosses != 1 ||
				!slices.Equal(r.Examples, []string{name}) {
				t.Errorf("%s is %s: the check finds %+v", name, how, r)
			}
			w.config.Claim.Keep.Last = 2
			r := w.run()
			if r.DamagedObjects != 1 || r.DamagedCopies != 0 || r.SentObjects > 1 || !w.check(true).IsIntact() {
				t.Errorf("%s is %s: the next run gives %+v", name, how, r)
			}
			w.wantCopies(c.Number, r.Copy.Number)
			w.config.Claim.Keep.Last = 1
			c = w.run().Copy
		}
	}
}

// TestDamagedHashes: the whole check finds all that a sample can, also in the hashes behind an
// object's bytes.
func TestDamagedHashes(t *testing.T) {
	w := newWorld(t)
	w.run()
	data := w.bucket.files[w.chunk(2).name()].data
	if data[len(data)-1]++; w.check(true).IsIntact() {
		t.Error("the whole check misses a wrong hash")
	}
}

// TestLargeObject has more leaves than a sample.
func TestLargeObject(t *testing.T) {
	w := newWorld(t)
	w.addChunk(lcfs.MaxChunkSize / 2)
	large := w.addChunk(lcfs.MaxChunkSize)
	w.run()
	if r := w.check(false); !r.IsIntact() || r.ReadBytes > (checkSample+4)*lcfs.LeafSize {
		t.Errorf("the sample: %+v", r)
	}
	data := w.bucket.files[large.name()].data
	if data[5000]++; w.check(true).IsIntact() {
		t.Error("the whole check misses one byte")
	}
	w.bucket.store(large.name(), data, time.Time{})
	if r := w.run(); r.SentObjects != 1 {
		t.Errorf("the run misses an overwritten object: %+v", r)
	}
	w.bucket.files[large.name()].data[5000]++
	for _, w.config.CheckAll = range []bool{true, false} {
		if w.broken[w.last] = lcfs.Corrupt; w.run().Copy.MissingChunks != 1 {
			t.Error("a copy has an object that is known to be bad")
		}
	}
	clear(w.broken)
	w.run()
	if clear(w.bucket.files[large.name()].data[1<<20 : 2<<20]); w.check(false).IsIntact() {
		t.Error("the sample misses 1 % of damage")
	}
}

func TestDamagedCopyStopsExpiry(t *testing.T) {
	for _, how := range []string{"emptied", "cut", "swapped", "changed"} {
		w := newWorld(t)
		first := w.run().Copy
		w.replaceLastChunk()
		second := w.run().Copy
		w.bucket.damageFile(spareFolder+second.Name, how, first.Name)
		if w.bucket.damageFile(second.Name, how, first.Name); !isDamage(w.restore(second)) ||
			w.check(false).IsIntact() {
			t.Errorf("%s: the copy counts as intact", how)
		}
		w.wantRunError(lcfs.Corrupt)
		w.removeCopy(second)
		w.config.AcceptLosses = true
		w.must(w.restore(first))
		w.run()
		w.wantCopies(3, 4)
	}
}

func TestDestinationForgets(t *testing.T) {
	w := newWorld(t)
	first := w.chunk(1)
	w.scanned = func() { w.bucket.remove(first.name()) }
	w.wantRunError(lcfs.IO)
	w.wantCopies()
	w.bucket.damageFile(w.chunk(2).name(), "changed", "") // a leftover of that run
	w.scanned = func() {}
	w.run()
	w.wantCopies(1)
	w.scanned = func() { w.bucket.store(first.name(), make([]byte, first.size()), time.Time{}) }
	w.wantRunError(lcfs.IO)
}

func TestListingMissesCopy(t *testing.T) {
	w := newWorld(t)
	name := w.run().Copy.Name
	file := w.bucket.files[name]
	w.replaceLastChunk()
	w.scanned = func() { w.bucket.remove(name) }
	w.wantRunError(lcfs.Conflict)
	w.bucket.files[name] = file
	w.wantCopies(1, 2)
}

func TestVersionsOutlastIntruder(t *testing.T) {
	for how := range damages {
		w := newWorld(t)
		w.bucket.versions = map[string][]memoryFile{}
		w.run()
		w.bucket.store("ransom", make([]byte, 132), time.Time{})
		for _, name := range slices.Sorted(maps.Keys(w.bucket.files)) {
			w.bucket.damageFile(name, how, "ransom")
		}
		w.wantCopies(1)
		if r := w.check(true); r.IsIntact() || r.Copies[0].BadObjects != 0 || r.HiddenObjects < 5 {
			t.Errorf("%s: the check finds %+v", how, r)
		}
		w.config.Claim.TakeOver = true
		if r := w.run(); r.Copy.Number != 2 || r.SentObjects != 6 {
			t.Errorf("%s: the next run gives %+v", how, r)
		}
	}
}

func TestLocksFollowCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Claim.Keep = retention.Rule{Last: 1}
		w.run() // without a lock
		w.config.Lock = 10 * units.Day
		extended := 0
		w.bucket.before = func(op, name string) error {
			if op == "lock" && name == w.chunk(1).name() {
				extended++
			}
			return nil
		}
		for day := range 30 {
			w.replaceLastChunk()
			until := w.run().Copy.LockedUntil
			for name, f := range w.bucket.files {
				if time.Until(until) < w.config.Lock || !strings.Contains(name, "lcfs-") && f.lockedUntil.Before(until) {
					t.Fatalf("day %d: the copy is locked until %v, and %s until %v", day, until, name, f.lockedUntil)
				}
			}
			time.Sleep(units.Day)
		}
		if extended != 3 {
			t.Errorf("30 runs have extended a lock %d times", extended)
		}
	})
}

func TestIncompleteCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.run()
		w.replaceLastChunk()
		w.broken[1] = lcfs.Corrupt // the destination has that chunk
		for _, w.broken[w.last] = range []error{lcfs.Corrupt, lcfs.Unavailable, lcfs.NotFound} {
			if r := w.run(); r.Copy.MissingChunks != 1 || r.Unreadable != w.broken[w.last] {
				t.Errorf("with an unreadable chunk: %+v", r)
			}
		}
		w.wantCopies(1, 3, 4)
	})
}

func TestScanAgainAfterLostHold(t *testing.T) {
	w := newWorld(t)
	w.scanned = func() {
		if len(w.states) < maxScans {
			w.replaceLastChunk()
		}
	}
	w.must(w.restore(w.run().Copy))
}

// TestOneWriter ends a run's right to write before it writes its copy, and after.
func TestOneWriter(t *testing.T) {
	for kind, intrude := range map[lcfs.Kind]func(*world){
		lcfs.NotFound: func(w *world) { w.lockErr = lcfs.NotFound },
		lcfs.Conflict: func(w *world) {
			text := regexp.MustCompile("run .*").ReplaceAll(w.bucket.files[markerName].data, []byte("run 1"))
			w.bucket.store(markerName, text, time.Time{})
		},
	} {
		for folder, want := range map[string][]uint64{objectsFolder: {1, 2}, copiesFolder: {1, 2, 3}} {
			w := newWorld(t)
			w.run()
			w.run()
			w.replaceLastChunk()
			w.bucket.before = func(op, name string) error {
				if op == "put" && strings.HasPrefix(name, folder) {
					intrude(w)
				}
				return nil
			}
			w.wantRunError(kind)
			w.wantCopies(want...)
		}
	}
}

func TestClaims(t *testing.T) {
	w := newWorld(t)
	claim := &w.config.Claim
	claim.Create = false
	w.wantRunError(lcfs.NotFound)
	claim.Create = true
	foreign := Ref{Root: lcfs.Hash{1}}.name()
	w.bucket.store(foreign, []byte("of git"), time.Time{})
	w.wantRunError(lcfs.Exist)
	w.bucket.remove(foreign)
	w.run()

	claim.Cluster[0]++
	w.wantRunError(lcfs.Conflict)
	claim.TakeOver = true
	w.run()
	claim.Volume[0]++
	w.wantRunError(lcfs.Exist)
	w.bucket.remove(markerName)
	w.wantRunError(lcfs.Exist)
	claim.Volume[0]--
	claim.Keep = retention.Rule{} // the lost rule may have kept more than the default
	w.wantRunError(lcfs.Conflict)
	w.bucket.store(markerName, []byte("lcfs offsite 2\n"), time.Time{})
	w.wantRunError(lcfs.VersionMismatch)
	w.wantCopies(1, 2)
}

// TestStricterRuleFreesFullDestination: the files have got new times, as on FAT in autumn.
func TestStricterRuleFreesFullDestination(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		w.run()
		w.replaceLastChunk()
	}
	for _, name := range slices.Sorted(maps.Keys(w.bucket.files)) {
		w.bucket.store(name, w.bucket.files[name].data, time.Time{})
	}
	room := len(w.bucket.files)
	w.bucket.before = func(op, _ string) error {
		if op == "put" && len(w.bucket.files) >= room {
			return lcfs.NoSpace
		}
		return nil
	}
	w.wantRunError(lcfs.NoSpace)
	w.wantCopies(1, 2)
	w.config.Claim.Keep.Last = 1
	w.run()
	w.wantCopies(3)
}

func TestCheckBesideExpiry(t *testing.T) {
	w := newWorld(t)
	old, object := w.run().Copy, w.chunk(w.last).name()
	w.replaceLastChunk()
	w.run()
	before := maps.Clone(w.bucket.files)
	w.config.Claim.Keep.Last = 1
	w.replaceLastChunk()
	w.run()
	after := w.bucket.files
	w.bucket.files = before
	w.bucket.before = func(_, name string) error {
		if name == objectsFolder {
			w.bucket.files = after
		}
		return nil
	}
	if r := w.check(true); !r.IsIntact() || len(r.Copies) != 1 ||
		after[old.Name].data != nil || after[object].data != nil {
		t.Errorf("the check finds %+v", r)
	}
}

func TestRunAfterHiddenCopies(t *testing.T) {
	w := newWorld(t)
	w.bucket.versions = map[string][]memoryFile{}
	w.bucket.remove(w.run().Copy.Name)
	w.bucket.remove(markerName)
	w.wantRunError(lcfs.Conflict)
	w.config.Claim.TakeOver = true
	w.run()
	w.wantCopies(1, 2)
}

func TestProgressWithinObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.addChunk(1_000_000)
		w.config.Destination, w.config.Progress = NewDirectory(t.TempDir(), NewLimiter(10_000)), new(Progress)
		time.AfterFunc(50*time.Second, func() {
			if step, done, total := w.config.Progress.Read(); done < 490_000 || done > 510_000 || total != 1_000_000 {
				t.Errorf("at half time, the run is %s: %d of %d bytes", step, done, total)
			}
		})
		w.run()
	})
}

func TestTakeOverKeepsCopies(t *testing.T) {
	w := newWorld(t)
	w.run()
	w.addChunk(100)
	w.run()
	w.replaceLastChunk() // the new cluster comes from the first copy
	w.config.Claim.Cluster, w.config.Claim.TakeOver = lcfs.ClusterID{2}, true
	for range 3 {
		w.run()
	}
	w.wantCopies(1, 2, 4, 5)
}

func TestRestoredMastersKeepCopies(t *testing.T) {
	w := newWorld(t)
	for _, w.config.Incarnation = range []uint64{0, 0, 7, 7, 7, 8, 8, 8} {
		w.replaceLastChunk()
		w.run()
	}
	w.wantCopies(1, 2, 4, 5, 7, 8)
}

func TestTakeOverStopsDeletions(t *testing.T) {
	w := newWorld(t)
	w.run()
	for i := range byte(3 * requestsAtOnce) {
		garbage := Ref{lcfs.Hash{i}, 1}
		w.bucket.store(garbage.name(), make([]byte, garbage.size()), time.Time{})
	}
	taken := strings.Replace(string(w.bucket.files[markerName].data), "cluster 01", "cluster 02", 1)
	deleted := 0
	w.bucket.before = func(op, _ string) error {
		if op == "delete" {
			deleted++
			w.bucket.store(markerName, []byte(taken), time.Time{})
		}
		return nil
	}
	if w.wantRunError(lcfs.Conflict); deleted > requestsAtOnce {
		t.Errorf("the old cluster has deleted %d objects", deleted)
	}
}
