package ageing

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const deletedMail = 2 * mib

// newMailArchive writes mails, and deletes a third of them. That is too little for the upkeep.
func newMailArchive(c *cluster) *program {
	const mails = 48
	p := newProgram(c)
	c.setSchedule(withoutSnapshots)
	for i := range mails {
		p.save(fmt.Sprint("mail/", i), 3*deletedMail/mails)
	}
	c.must(c.volume.Persist(bg))
	for i := 0; i < mails; i += 3 {
		p.remove(fmt.Sprint("mail/", i))
	}
	c.rest(5 * time.Second) // a new master builds its indexes, too
	return p
}

// compact makes the call of 'lcfs compact'.
func (c *cluster) compact() (r status.Reclaim) {
	c.callAdmin(func(a wire.AdminClient) error {
		stream, err := a.Reclaim(bg, &wire.ReclaimRequest{})
		var p *wire.ReclaimProgress
		for err == nil && !p.GetDone() {
			p, err = stream.Recv()
		}
		if err != nil {
			return err
		}
		return json.Unmarshal(p.Json, &r)
	})
	return r
}

func (c *cluster) readStored() status.Stored {
	var s status.Cluster
	c.callAdmin(func(a wire.AdminClient) error {
		reply, err := a.Status(bg, &wire.StatusRequest{})
		if err != nil {
			return err
		}
		return json.Unmarshal(reply.Json, &s)
	})
	return *s.Stored
}

func (c *cluster) expectAbout(what string, got, want int64) {
	c.Helper()
	if max(got-want, want-got) > 16*kib {
		c.Errorf("%s: %d bytes, want about %d", what, got, want)
	}
}

// expectFreed runs 'lcfs compact', which must free all deleted mails on each disk.
func (c *cluster) expectFreed(p *program) {
	c.Helper()
	r := c.compact()
	c.expectAbout("freed", r.Freed, deletedMail)
	if r.Rest != (status.ReclaimRest{Scattered: r.Rest.Scattered}) {
		c.Errorf("the rest is %+v", r.Rest)
	}
	c.unmount() // an open chunk has room reserved
	time.Sleep(time.Second)
	c.expectAbout("the fullest disk", c.measureDisks().bytes, 2*deletedMail+8*kib)
	c.mount()
	p.compareFiles()
}

// TestCompact: the chunk is still open, and the status accounts for its bytes on all disks.
func TestCompact(t *testing.T) {
	runOn(t, 3, func(c *cluster) {
		p := newMailArchive(c)
		c.rest(time.Minute)
		s, written := c.readStored(), c.countWritten()
		c.expectAbout("files", s.Files, 2*deletedMail)
		c.expectAbout("garbage", s.Garbage, deletedMail)
		if s.Files+s.Garbage != s.Total || s.OnDisks != 3*s.Total || s.Total > written {
			c.Errorf("each disk has %d bytes, and the status says %+v", written, s)
		}
		c.expectFreed(p)
	})
}

func TestCompactNeedsMount(t *testing.T) {
	runOn(t, 1, func(c *cluster) {
		p := newMailArchive(c)
		c.unmount()
		r := c.compact()
		if c.expectAbout("unmoved", r.Rest.Unmoved, deletedMail); r.Rest.WhyUnmoved != status.UnmovedNoMount {
			c.Errorf("without a mount: %+v", r)
		}
		c.mount()
		c.expectFreed(p)
	})
}

// TestCompactSparesSnapshot: a move would store the mails twice, also if their chunk is closed only
// after the snapshot.
func TestCompactSparesSnapshot(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newMailArchive(c)
		c.takeSnapshot("monday")
		for range 2 {
			r := c.compact()
			if c.expectAbout("in the snapshot", r.Rest.Snapshots, deletedMail); r.Moved != 0 {
				c.Errorf("beside a snapshot: %+v", r)
			}
			c.remount()
		}
		c.deleteSnapshot("monday")
		c.expectFreed(p)
	})
}

// TestCompactBesideBackups: only the operator replaces a backup of 'lcfs backup'.
func TestCompactBesideBackups(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newMailArchive(c)
		c.rest(11 * time.Minute) // for the first automatic backup
		c.backUp()
		r := c.compact()
		if c.expectAbout("held", r.Rest.Backups, 3*deletedMail); r.Freed != 0 {
			c.Errorf("beside a backup: %+v", r)
		}
		c.backUp()
		c.compact()
		c.expectAbout("stored after the next backup", c.readStored().Total, 2*deletedMail)
		p.compareFiles()
	})
}

// TestCompactInOutage: the mails would have fewer replicas after a move.
func TestCompactInOutage(t *testing.T) {
	runOn(t, 3, func(c *cluster) {
		newMailArchive(c)
		c.remount()
		last := len(c.stops) - 1
		_ = c.stops[last]() // it reports its own end
		c.stops = c.stops[:last]
		c.rest(time.Minute)
		if r := c.compact(); r.Moved != 0 || r.Rest.WhyUnmoved != status.UnmovedOutage {
			c.Errorf("without a chunkserver: %+v", r)
		}
	})
}

// TestCompactBesideProgram: the garbage that a program makes meanwhile is no failure of the run,
// and no snapshot is to blame.
func TestCompactBesideProgram(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p, done := newMailArchive(c), make(chan struct{})
		go func() {
			defer close(done)
			for range 10 {
				time.Sleep(3 * time.Second)
				p.save("build", 2*mib)
				c.must(c.volume.Persist(bg))
			}
		}()
		r := c.compact()
		<-done
		c.expectAbout("freed", r.Freed, deletedMail)
		if r.Rest.New == 0 || r.Rest != (status.ReclaimRest{Scattered: r.Rest.Scattered, New: r.Rest.New}) {
			c.Errorf("the rest is %+v", r.Rest)
		}
	})
}

func TestCompactSparesClones(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newMailArchive(c)
		p.save("original", 256*kib)
		c.must(c.volume.Persist(bg))
		p.clone("original", "copy")
		c.must(c.volume.Persist(bg))
		if r := c.compact(); r.Moved != 0 || r.Rest.Shared == 0 {
			c.Errorf("beside a clone: %+v", r)
		}
	})
}

// TestCompactInScratchProject: only a snapshot from before the project's rule keeps its chunks.
func TestCompactInScratchProject(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		project, err := c.volume.CreateProject(bg, lcfs.RootIno, "mail", 0o755, fs.Caller{}, fs.ProjectChange{})
		c.must(err)
		p := newMailArchive(c)
		c.takeSnapshot("with")
		c.must(c.volume.SetProject(bg, project, fs.ProjectChange{Snapshots: new(false)}))
		c.takeSnapshot("without")
		if r := c.compact(); r.Moved != 0 {
			c.Errorf("beside a snapshot with the project: %+v", r)
		}
		c.deleteSnapshot("with")
		c.expectFreed(p)
	})
}
