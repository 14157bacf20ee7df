package ageing

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/test/harness"
)

const (
	workDays = 5
	// hourUptime covers a recent snapshot and four rounds of upkeep.
	hourUptime = 65 * time.Second
	// eveningUptime is that of a day's last hour. A master needs ten minutes for its first
	// automatic backup, and to drop expired recent snapshots. Erase-after and the trash follow.
	eveningUptime = 12 * time.Minute
	// The ratio is level after so many weeks, as the schedule keeps six weekly snapshots.
	levelAfter = 12
)

// TestWeeks has a volume live through weeks of work. The operator makes a backup each Wednesday.
// The servers run only for the first minutes of each working hour. doc.go lists the variables.
func TestWeeks(t *testing.T) {
	weeks := int(harness.EnvNumber(t, "LCFS_TEST_WEEKS", 2))
	servers := int(harness.EnvNumber(t, "LCFS_TEST_SERVERS", 1))
	t.Logf("seed %d", harness.Seed(t))
	runOn(t, servers, func(c *cluster) {
		if recent := os.Getenv("LCFS_TEST_RECENT"); recent != "" {
			c.setSchedule(map[string]string{"recent": recent})
		}
		o := newOffice(c, 8, 16*mib)
		var ratios []float64
		for week := range weeks {
			for day := 7 * week; day < 7*week+workDays; day++ {
				o.workDay(day, hourUptime)
				if day%7 == 2 {
					c.backUp()
				}
				c.rest(eveningUptime - hourUptime)
			}
			ratios = append(ratios, o.review(fmt.Sprint("week ", week+1)))
		}
		o.expectRecentAndBackups()
		if weeks >= levelAfter {
			earlier, last := average(ratios[weeks-6:weeks-3]), average(ratios[weeks-3:])
			if last > 1.05*earlier {
				c.Errorf("the ratio still rises: %.2f in the last three weeks, %.2f in the three before", last, earlier)
			}
		}
	})
}

// TestDays is the short form of TestWeeks. Its days are short, and its snapshots expire soon.
func TestDays(t *testing.T) { runOn(t, localVolume, testDays) }

func testDays(c *cluster) {
	c.setSchedule(map[string]string{"hourly": "2", "daily": "5", "weekly": "0", "recent": "0"})
	o := newOffice(c, 5, 4*mib)
	for day := range workDays {
		o.workDay(day, 25*time.Second)
	}
	c.rest(150 * time.Second)
	o.review("five days")
}

func average(values []float64) (mean float64) {
	for _, v := range values {
		mean += v / float64(len(values))
	}
	return mean
}

// version is the model's state between two hours of work.
type version struct {
	from, until time.Time // until is zero for the present
	files       tree
}

// office is a program with sources, builds, mail, logs, a database and the image of a machine.
type office struct {
	*program
	monday      time.Time
	hoursPerDay int
	hour        int              // counts the hours of work
	doomed      map[int][]string // mails, by the hour of their deletion
	versions    []*version
}

// newOffice writes the first files, and waits for the first scheduled snapshot.
func newOffice(c *cluster, hoursPerDay, imageSize int) *office {
	o := &office{program: newProgram(c), monday: time.Now(), hoursPerDay: hoursPerDay, doomed: map[int][]string{}}
	o.change(func() {
		for i := range 300 {
			o.save(fmt.Sprint("src/", i), o.between(1, 15)*kib)
		}
		o.savePages("places.sqlite", 4*mib)
		o.savePages("vm.img", imageSize)
	})
	c.restartAt(time.Now())
	c.rest(125 * time.Second)
	return o
}

// change runs work, and records its result as a version.
func (o *office) change(work func()) {
	if n := len(o.versions); n > 0 {
		o.versions[n-1].until = time.Now()
	}
	work()
	o.must(o.volume.Sync(bg))
	o.versions = append(o.versions, &version{from: time.Now(), files: maps.Clone(o.files)})
}

// workDay works from nine on, after each hour's snapshot. day counts from the first Monday.
func (o *office) workDay(day int, uptime time.Duration) {
	year, month, first := o.monday.Date()
	for hour := range o.hoursPerDay {
		began := time.Date(year, month, first+day, 9+hour, 0, 2, 0, time.Local)
		o.restartAt(began)
		harness.Await(o.T, "the hour's snapshot", func() bool {
			return slices.ContainsFunc(o.listSnapshots(),
				func(s fs.SnapshotInfo) bool { return !s.Recent && !s.Taken.Before(began) })
		})
		time.Sleep(2 * time.Second) // a recent snapshot may follow, and must not meet the work
		o.change(o.workHour)
		o.rest(time.Until(began.Add(uptime)))
	}
}

func (o *office) workHour() {
	o.hour++
	o.overwriteHotPages("places.sqlite", 40)
	o.overwriteHotPages("vm.img", 60)
	o.save("places.sqlite-wal", 160*kib)
	for _, n := range o.rnd.Perm(300)[:10] {
		o.save(fmt.Sprint("src/", n), o.between(1, 15)*kib)
		o.save(fmt.Sprintf("objects/%d-%d", o.hour, n), 3*kib)
	}
	for n := range 20 {
		o.save(fmt.Sprint("build/", n), o.between(20, 180)*kib)
	}
	for n := range 5 {
		name := fmt.Sprintf("mail/%d-%d", o.hour, n)
		o.save(name, o.between(4, 20)*kib)
		if o.rnd.Float64() < 0.7 {
			end := o.hour + o.between(1, 20)
			o.doomed[end] = append(o.doomed[end], name)
		}
	}
	for _, name := range o.doomed[o.hour] {
		o.remove(name)
	}
	day := (o.hour - 1) / o.hoursPerDay
	o.extend(fmt.Sprint("log/", day), 50*kib)
	if old := fmt.Sprint("log/", day-7); o.files[old] != nil {
		o.remove(old)
	}
}

// overwriteHotPages aims four fifths of the writes at a fifth of the file.
func (o *office) overwriteHotPages(name string, count int) {
	numbers := make([]int, count)
	for i := range numbers {
		pages := len(o.files[name])
		if o.rnd.Float64() < 0.8 {
			pages /= 5
		}
		numbers[i] = o.rnd.IntN(pages)
	}
	slices.Sort(numbers)
	o.overwrite(name, slices.Compact(numbers))
}

func (o *office) listSnapshots() []fs.SnapshotInfo {
	all, err := o.volume.History(bg)
	o.must(err)
	return all
}

// findVersion returns the version that a snapshot has.
func (o *office) findVersion(s fs.SnapshotInfo) *version {
	for _, v := range o.versions {
		hasEnded := !v.until.IsZero() && s.Taken.After(v.until)
		if !s.Taken.Before(v.from) && !hasEnded {
			return v
		}
	}
	o.Fatalf("snapshot %s of %v was taken during the work, so the model does not have it", s.Name, s.Taken)
	return nil
}

// review compares the files and all snapshots with the model, and checks the figures. It returns
// the bytes on disk for each needed byte.
func (o *office) review(period string) (ratio float64) {
	o.compareFiles()
	stored, snapshots := o.measureDisks(), o.listSnapshots()
	var kept []*version
	trees := []tree{o.files}
	for _, s := range snapshots {
		v := o.findVersion(s)
		o.compareSnapshot(s.Name, v.files)
		kept, trees = append(kept, v), append(trees, v.files)
	}
	o.versions = append(kept, o.versions[len(o.versions)-1])
	needed, upkeep := countNeeded(trees...), o.countWritten()-o.written // with the seals
	ratio = float64(stored.bytes) / float64(needed)
	o.Logf("%s: programs have written %.0f MiB, upkeep %.0f; the files need %.0f, with %d snapshots %.0f; "+
		"on disk %.0f (%.2f times) in %d files; the master's state %.1f", period, toMiB(o.written), toMiB(upkeep),
		toMiB(countNeeded(o.files)), len(snapshots), toMiB(needed), toMiB(stored.bytes), ratio, stored.files,
		toMiB(o.measureState()))
	if ratio > 2 {
		o.Errorf("%s: the disk has %.2f bytes for each needed byte, want at most 2", period, ratio)
	}
	if upkeep > o.written {
		o.Errorf("%s: upkeep has written more than the programs", period)
	}
	return ratio
}

func (o *office) measureState() int64 {
	info, err := os.Stat(filepath.Join(o.masterDir(), "state.db"))
	o.must(err)
	var u usage
	u.add(info)
	return u.bytes
}

// expectRecentAndBackups checks that the mounts have lasted long enough for both. A local volume
// writes no automatic backups.
func (o *office) expectRecentAndBackups() {
	if !slices.ContainsFunc(o.listSnapshots(), func(s fs.SnapshotInfo) bool { return s.Recent }) {
		o.Error("the volume has no recent snapshot")
	}
	backups, err := filepath.Glob(filepath.Join(o.masterDir(), "*", "*.backup"))
	o.must(err)
	if len(backups) < 3 && o.servers != localVolume {
		o.Errorf("the master has only %d automatic backups", len(backups))
	}
}
