package ageing

import (
	"fmt"
	"testing"
	"time"
)

var withoutSnapshots = map[string]string{"hourly": "0", "daily": "0", "weekly": "0", "recent": "0"}

// TestStopErasesUnusedChunks mounts a local volume briefly, to delete a large file.
func TestStopErasesUnusedChunks(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newProgram(c)
		c.setSchedule(withoutSnapshots)
		p.save("note", 4*kib)
		c.remount()
		p.save("archive", 4*mib)
		c.restartAt(time.Now())
		p.remove("archive")
		c.expectStoredAfterStop(0, mib)
		p.compareFiles()
	})
}

// TestStopKeepsChunksOfBackup has a note moved out of its chunk after a backup. A restore would
// need that chunk, so it stays until the next backup.
func TestStopKeepsChunksOfBackup(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		const buildSize = 4 * mib
		p := newProgram(c)
		c.setSchedule(withoutSnapshots)
		p.save("note", 4*kib)
		for i := range 64 {
			p.save(fmt.Sprint("build/", i), buildSize/64)
		}
		c.remount()
		p.save("archive", 8*mib)
		c.remount()
		c.backUp()
		held := c.listExtents("note")[0].Chunk
		p.emptyDir("build")
		hasMoved := func() bool { return c.listExtents("note")[0].Chunk != held }
		if c.awaitUpkeep(hasMoved); !hasMoved() {
			c.Fatal("the note stays in a chunk of garbage")
		}
		p.remove("archive")
		c.expectStoredAfterStop(buildSize, buildSize+mib)
		if _, isKept := c.disks[0].listChunks()[held+".chunk"]; !isKept {
			c.Errorf("chunk %s is gone, although a backup needs it", held)
		}
		c.backUp()
		c.expectStoredAfterStop(0, mib)
		p.compareFiles()
	})
}

// expectStoredAfterStop stops a local volume, checks its disk, and starts it again.
func (c *cluster) expectStoredAfterStop(least, most int64) {
	c.Helper()
	c.unmount()
	began := time.Now()
	c.stop()
	if took := time.Since(began); took >= 10*time.Second {
		c.Errorf("the stop takes %v, so it has waited in vain", took)
	}
	if stored := c.measureDisks().bytes; stored < least || stored > most {
		c.Errorf("the stopped volume stores %.1f MiB, want %.0f to %.0f", toMiB(stored), toMiB(least), toMiB(most))
	}
	c.restartAt(time.Now())
}
