package ageing

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

var withoutRecent = map[string]string{"recent": "0"}

func TestSurvivor(t *testing.T)       { runOn(t, localVolume, testSurvivor) }
func TestDatabase(t *testing.T)       { runOn(t, localVolume, testDatabase) }
func TestFragments(t *testing.T)      { runOn(t, 1, testFragments) }
func TestTrickle(t *testing.T)        { runOn(t, localVolume, testTrickle) }
func TestScratchProject(t *testing.T) { runOn(t, localVolume, testScratchProject) }

// TestThreeReplicas holds each chunkserver of a cluster to the same goals.
func TestThreeReplicas(t *testing.T) {
	for name, test := range map[string]func(*cluster){"survivor": testSurvivor, "database": testDatabase,
		"fragments": testFragments, "trickle": testTrickle, "scratch": testScratchProject, "days": testDays} {
		t.Run(name, func(t *testing.T) { runOn(t, 3, test) })
	}
}

// testSurvivor: a build shares its chunk with a note, and is deleted after the hour's snapshot. The
// day's snapshot has only the note, so it must not keep the build's chunk.
func testSurvivor(c *cluster) {
	p := newProgram(c)
	c.setSchedule(withoutRecent)
	p.save("note", 4*kib)
	for i := range 120 {
		p.save(fmt.Sprint("build/", i), 100*kib)
	}
	c.remount()
	c.takeSnapshot("hour")
	hour := maps.Clone(p.files)
	p.emptyDir("build")
	c.must(c.volume.Sync(bg))
	c.rest(time.Minute)
	c.compareSnapshot("hour", hour)
	c.takeSnapshot("day")
	c.deleteSnapshot("hour")
	c.expectStored("a snapshot with one file of 4 KiB", p.written/6)
	p.compareFiles()
	c.compareSnapshot("day", p.files)
}

// expectStored waits until each chunkserver stores at most limit bytes.
func (c *cluster) expectStored(what string, limit int64) {
	c.Helper()
	c.awaitUpkeep(func() bool { return c.measureDisks().bytes <= limit })
	stored := c.measureDisks().bytes
	c.Logf("%s: %.2f MiB on disk", what, toMiB(stored))
	if stored > limit {
		c.Errorf("%s keeps %.1f MiB, want at most %.1f", what, toMiB(stored), toMiB(limit))
	}
}

// testDatabase: a program changes a few pages of a file, syncs and rests, again and again. A
// snapshot keeps each round. The count includes the upkeep after the program's end.
func testDatabase(c *cluster) {
	const size, rounds = 4 * mib, 72
	p := newProgram(c)
	p.savePages("db", size)
	c.remount()
	before, kept := c.countWritten(), map[string]tree{}
	for round := range rounds {
		p.overwrite("db", p.choosePages("db", size/pageSize/32))
		c.rest(5 * time.Second)
		name := fmt.Sprint("round-", round)
		c.takeSnapshot(name)
		kept[name] = maps.Clone(p.files)
	}
	c.remount()
	c.rest(time.Minute)
	factor := float64(c.countWritten()-before) / float64(p.written-size)
	c.Logf("%.2f bytes written for each byte of the program", factor)
	if factor > 3 {
		c.Errorf("the mount writes %.1f bytes for each byte of the program, want at most 3", factor)
	}
	p.compareFiles()
	for name, want := range kept {
		c.compareSnapshot(name, want)
	}
}

// testFragments: mounts end right after many random writes. After a rest with another mount, a cold
// read of the file takes at most four requests for each MiB.
func testFragments(c *cluster) {
	const size, limit = 16 * mib, 4 * 16
	p := newProgram(c)
	p.savePages("image", size)
	countColdReads := func() int {
		before := c.countReads()
		p.compareFiles()
		return c.countReads() - before
	}
	fresh := countColdReads()
	for range 12 {
		p.overwrite("image", p.choosePages("image", 1000))
		c.remount()
	}
	c.rest(90 * time.Second)
	aged := countColdReads()
	c.Logf("a cold read takes %d requests; at first it took %d", aged, fresh)
	if aged == 0 || aged > limit {
		c.Errorf("a cold read takes %d requests, want 1 to %d", aged, limit)
	}
}

// testTrickle: each mail comes by a mount of its own, and so gets a chunk of its own.
func testTrickle(c *cluster) {
	const mails, limit = 100, 50
	p := newProgram(c)
	c.setSchedule(withoutRecent)
	for i := range mails {
		p.save(fmt.Sprint("mail/", i), 5*kib)
		c.remount()
	}
	c.awaitUpkeep(func() bool { return c.measureDisks().files <= limit })
	files := c.measureDisks().files
	c.Logf("%d mails are in %d files", mails, files)
	if files > limit {
		c.Errorf("%d mails stay in %d files on a chunkserver, want at most %d", mails, files, limit)
	}
	p.compareFiles()
}

// testScratchProject: a project without snapshots has a cache, while mail arrives elsewhere. A
// snapshot of the mail must not keep the deleted cache.
func testScratchProject(c *cluster) {
	p := newProgram(c)
	_, err := c.volume.CreateProject(bg, lcfs.RootIno, "cache", 0o755, fs.Caller{},
		fs.ProjectChange{Snapshots: new(false)})
	c.must(err)
	for i := range 120 {
		p.save(fmt.Sprint("cache/", i), 128*kib)
		if i%20 == 0 {
			p.save(fmt.Sprint("mail/", i), 4000)
			c.must(c.volume.Sync(bg))
		}
	}
	c.takeSnapshot("hour")
	p.emptyDir("cache")
	c.remount()
	c.expectStored("a snapshot with 24 KB of mail", p.written/5)
	p.compareFiles()
	c.compareSnapshot("hour", p.files)
}
