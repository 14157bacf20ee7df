package synclog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/disktest"
	"lcfs/pkg/lcfs"
)

var (
	seed   = flag.Uint64("seed", 1, "of the random tests")
	update = flag.Bool("update", false, "write the golden file of a new format")
	bg     = context.Background()
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keepPlain(dst []byte, _ uint64, entries []byte) ([]byte, error) {
	return append(dst, entries...), nil
}

// openOn opens the log of a disk, and claims it.
func openOn(t *testing.T, d disk.FS, isMarked *bool) *Log {
	t.Helper()
	l, err := Open(Config{Disk: d, Dir: "/m", IsMarked: *isMarked, Mark: func(is bool) error {
		*isMarked = is
		return nil
	}})
	must(t, err)
	l.Claim()
	l.seal = keepPlain
	l.SetGuard(func() bool { return true })
	return l
}

// newLog returns a log that takes entries.
func newLog(t *testing.T, d disk.FS) (l *Log, isMarked *bool) {
	t.Helper()
	isMarked = new(bool)
	l = openOn(t, d, isMarked)
	if l.Add([]byte("early")) != 0 {
		t.Fatal("a log without a file has taken an entry")
	}
	must(t, l.createFileIfWanted())
	return l, isMarked
}

func readEntries(t *testing.T, d disk.FS) (entries []string, isDamaged bool) {
	t.Helper()
	records, isDamaged, err := openOn(t, d, new(true)).ReadRecords()
	must(t, err)
	for _, r := range records {
		entries = append(entries, string(r.Sealed))
	}
	return entries, isDamaged
}

// TestPowerCuts goes round the ring twice, and cuts the power inside some writes.
func TestPowerCuts(t *testing.T) {
	rnd, d := rand.New(rand.NewPCG(*seed, 0)), &disk.Mem{}
	var cut *disk.Mem
	isArmed := false
	d.Before = func(op, _ string) error {
		if op == "sync" && isArmed {
			cut = d.Crash(rnd)
		}
		return nil
	}
	l, _ := newLog(t, d)
	var live []string
	var position Position
	ended := -1 // entries before position; -1: no checkpoint is under way
	for step := 0; l.head < 2*ringSize; step++ {
		before, entry := live, binary.BigEndian.AppendUint64(make([]byte, rnd.IntN(1<<rnd.IntN(19))), uint64(step))
		isArmed, cut = rnd.IntN(400) == 0, nil
		switch {
		case ended < 0 && rnd.IntN(40) == 0:
			position, _ = l.Cut()
			ended = len(live)
		case ended >= 0 && rnd.IntN(3) == 0:
			must(t, l.Trim(position))
			live, ended = live[ended:], -1
		default:
			must(t, l.Sync(l.Add(entry)))
			live = append(live, string(entry))
		}
		if cut == nil {
			continue
		}
		got, isDamaged := readEntries(t, cut)
		if isDamaged || !slices.Equal(got, before) && !slices.Equal(got, live) {
			t.Fatalf("seed %d, step %d: %d entries, damage %v; want %d or %d", *seed, step, len(got), isDamaged,
				len(before), len(live))
		}
		if got, _ := readEntries(t, d.Crash(nil)); !slices.Equal(got, live) {
			t.Fatalf("seed %d, after step %d: %d entries, want %d", *seed, step, len(got), len(live))
		}
	}
}

func TestFullRingKeepsItsRecords(t *testing.T) {
	d := &disk.Mem{}
	l, _ := newLog(t, d)
	count, entry := 0, make([]byte, maxEntries)
	for number := l.Add(entry); number != 0; number = l.Add(entry) {
		must(t, l.Sync(number))
		count++
	}
	if got, isDamaged := readEntries(t, d.Crash(nil)); len(got) != count || isDamaged {
		t.Errorf("%d entries, damage %v; want %d", len(got), isDamaged, count)
	}
	position, _ := l.Cut()
	must(t, l.Trim(position))
	if got, _ := readEntries(t, d.Crash(nil)); len(got) > 0 || l.Add(entry) == 0 {
		t.Errorf("%d entries remain, or the log takes no new one", len(got))
	}
}

func TestEntriesShareARecord(t *testing.T) {
	d, writing, goOn := &disk.Mem{}, make(chan struct{}), make(chan struct{})
	isArmed, writes := false, 0
	d.Before = func(op, _ string) error {
		if op == "write" && isArmed {
			if writes++; writes == 1 {
				close(writing)
				<-goOn
			}
		}
		return nil
	}
	l, _ := newLog(t, d)
	isArmed = true
	var syncs sync.WaitGroup
	for i, entry := range []string{"a", "b", "c", "d"} {
		number := l.Add([]byte(entry))
		syncs.Go(func() { _ = l.Sync(number) })
		if i == 0 {
			<-writing
		}
	}
	close(goOn)
	syncs.Wait()
	if got, _ := readEntries(t, d.Crash(nil)); !slices.Equal(got, []string{"a", "bcd"}) {
		t.Errorf("the records are %q", got)
	}
}

func TestFailedWriteEndsTheFile(t *testing.T) {
	d := &disk.Mem{}
	var failure error
	d.Before = func(string, string) error { return failure }
	l, isMarked := newLog(t, d)
	must(t, l.Sync(l.Add([]byte("kept"))))
	early, _ := l.Cut()
	failure = errors.New("bad sector")
	if l.Sync(l.Add([]byte("fails"))) == nil {
		t.Error("a failed write counts as durable")
	}
	failure = nil
	if l.Add([]byte("later")) != 0 || l.Trim(early) == nil {
		t.Error("a record follows a failed one")
	}
	position, _ := l.Cut()
	must(t, l.Trim(position))
	if names, _ := d.ReadDir("/m"); *isMarked || len(names) > 0 {
		t.Errorf("the mark is %v, beside %q", *isMarked, names)
	}
}

func TestDamageIsFound(t *testing.T) {
	const recordSize = leastPages * pageSize
	var ring []byte
	for number := range uint64(3) {
		ring = appendSectors(ring, 1, Record{number + 1, bytes.Repeat([]byte{byte(number)}, 6000)})
	}
	for at := 0; at < len(ring); at += 7 {
		ring[at] ^= 4
		c := parseRing(ring)
		ring[at] ^= 4
		isReplayed := slices.ContainsFunc(c.records, func(r Record) bool { return r.Number == uint64(at/recordSize+1) })
		if !c.isDamaged || isReplayed || len(c.records) != 2 {
			t.Fatalf("byte %d: damage %v, %d records", at, c.isDamaged, len(c.records))
		}
	}
	ended := appendSectors(slices.Clone(ring), 5, Record{Number: 4})
	if clear(ended[len(ring):][:pageSize]); len(parseRing(ended).records) > 0 {
		t.Error("one lost page brings ended records back")
	}
	copy(ring[recordSize:], bytes.Repeat(blankSector, recordSize/disk.SectorSize))
	if !parseRing(ring).isDamaged || !parseRing(make([]byte, pageSize)).isDamaged {
		t.Error("a lost record, or an erased page, is no damage")
	}
	d := &disk.Mem{}
	if _, isDamaged := readEntries(t, d); !isDamaged {
		t.Error("a lost file is no damage")
	}
	f, err := d.OpenFile("/m/"+File, os.O_CREATE, 0)
	must(t, err)
	must(t, f.Truncate(ringSize/2))
	if _, isDamaged := readEntries(t, d); !isDamaged {
		t.Error("a short file is no damage")
	}
}

func TestHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newLog(t, &disk.Mem{})
		ctx, cancel := context.WithCancel(bg)
		defer cancel()
		var hasRoom atomic.Bool
		l.NoteSession(lcfs.SessionID{1})
		must(t, l.Sync(l.Add([]byte("a"))))
		go l.Run(ctx, keepPlain, func(context.Context) error {
			position, _ := l.Cut()
			if !hasRoom.Load() {
				return lcfs.NoSpace
			}
			return l.Trim(position)
		})
		own := lcfs.SessionID{1}
		if _, err := l.HoldForSession(bg, own[:]); err != nil || l.Add([]byte("b")) == 0 {
			t.Errorf("the owner's session holds the log: %v", err)
		}
		if _, err := l.Hold(bg); lcfs.KindOf(err) != lcfs.NoSpace {
			t.Errorf("after a failed checkpoint: %v", err)
		}
		hasRoom.Store(true)
		release, err := l.HoldForSession(bg, make([]byte, len(own)))
		must(t, err)
		if _, hasRecords := l.Cut(); hasRecords || l.Add([]byte("c")) != 0 {
			t.Error("a held log is not empty, or takes an entry")
		}
		if release(); l.Add([]byte("d")) == 0 {
			t.Error("a released log takes no entry")
		}
	})
}

// TestCheckpointsAreTimely has a record grow old, and then the disk fill up.
func TestCheckpointsAreTimely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := newLog(t, &disk.Mem{})
		ctx, cancel := context.WithCancel(bg)
		defer cancel()
		go l.Run(ctx, keepPlain, func(context.Context) error {
			position, _ := l.Cut()
			return l.Trim(position)
		})
		wantAfter := func(d time.Duration, hasRecords bool) {
			t.Helper()
			if time.Sleep(d); l.HasRecords() != hasRecords {
				t.Errorf("after %v, records count: %v", d, !hasRecords)
			}
		}
		time.Sleep(time.Minute)
		must(t, l.Sync(l.Add([]byte("a"))))
		wantAfter(checkpointAfter-time.Second, true)
		wantAfter(2*time.Second, false)
		must(t, l.Sync(l.Add([]byte("b"))))
		wantAfter(time.Second, true)
		l.SetGuard(func() bool { return false })
		wantAfter(2*watchEvery, false)
	})
}

const golden = "testdata/ring-1"

func TestGolden(t *testing.T) {
	want := []Record{{8, bytes.Repeat([]byte("eight "), 1000)}, {9, []byte("nine")}}
	ring := appendSectors(nil, 8, want[1])
	ring = appendSectors(ring, 7, Record{7, []byte("ended")})
	ring = appendSectors(ring, 7, want[0])
	if *update {
		must(t, os.WriteFile(golden, ring, 0o644))
	}
	stored, err := os.ReadFile(golden)
	must(t, err)
	c := parseRing(stored)
	isEqual := slices.EqualFunc(c.records, want, func(a, b Record) bool {
		return a.Number == b.Number && bytes.Equal(a.Sealed, b.Sealed)
	})
	if !bytes.Equal(stored, ring) || !isEqual || c.isDamaged {
		t.Errorf("the format has changed: %d records, damage %v", len(c.records), c.isDamaged)
	}
}

// FuzzRing gives the sectors right checksums, or the fuzzer would get no further.
func FuzzRing(f *testing.F) {
	stored, err := os.ReadFile(golden)
	must(f, err)
	f.Add(stored)
	f.Fuzz(func(t *testing.T, ring []byte) {
		parseRing(ring)
		ring = slices.Clone(ring)
		for rest := ring; len(rest) >= disk.SectorSize; rest = rest[disk.SectorSize:] {
			order.PutUint32(rest[summedSize:], checksum(rest))
		}
		c := parseRing(ring)
		for i, r := range c.records {
			if r.Number > c.newest || i > 0 && r.Number <= c.records[i-1].Number {
				t.Errorf("record %d is out of order", r.Number)
			}
		}
	})
}

func TestLogIsWrittenInPlace(t *testing.T) {
	cfg := Config{Disk: disk.OS{}, Dir: disktest.Image(t, "btrfs", 256<<20)}
	f, err := cfg.createFile()
	must(t, err)
	defer f.Close()
	if disk.Copies(f, 0, ringSize) {
		t.Error("btrfs copies the blocks of the log at each write")
	}
}
