package sim

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// points are the fault points that a chunkserver passes while a replica changes its form.
var points = []string{"store.copy", "store.place", "store.replace", "store.leaves", "store.erase"}

// injectCodingFaults adds faults to those of injectFaults. It returns when it is time for one of
// those: in half of the cases, right after a chunk's row has changed.
func (c *coding) injectCodingFaults(ctx context.Context, victim *process) {
	n := c.rnd.IntN(10)
	if n < 3 || c.rnd.IntN(4) == 0 { // so there is always something to convert
		c.on = !c.on
		_ = c.applyCodingSetting() // settle repeats it
	}
	switch {
	case n < 2:
		c.killAtPoint(ctx, victim)
	case n < 3:
		c.addToTrace("the disk of %s is full for a moment", victim.name)
		c.failAt(victim, syscall.ENOSPC)
	case n < 4 && c.rots:
		c.replaceDisk(ctx, victim)
	case n < 5 && c.rots:
		c.revertDisk(ctx, victim)
	case n < 9:
		c.awaitChanges(ctx, 1+c.rnd.IntN(6))
	}
}

// awaitChanges waits for the rows of closed chunks to change n times, but not for long.
func (c *coding) awaitChanges(ctx context.Context, n int) {
	was := c.describeLargeChunks()
	end := time.Now().Add(3 * time.Second)
	for n > 0 && time.Now().Before(end) && sleepUnlessDone(ctx, 3*time.Millisecond) {
		if is := c.describeLargeChunks(); is != was {
			was, n = is, n-1
		}
	}
}

// killAtPoint kills a chunkserver, or cuts its power, when it next passes one of some fault points.
func (c *coding) killAtPoint(ctx context.Context, p *process) {
	some := slices.DeleteFunc(slices.Clone(points), func(string) bool { return c.rnd.IntN(2) == 0 })
	reached, release := c.trapAtPoints([]*process{p}, some...)
	select {
	case at := <-reached:
		powerStays := c.rnd.IntN(2) == 0
		c.addToTrace("%s is killed at %s, power stays %v", p.name, at.point, powerStays)
		p.kill(powerStays, c.lossSeed())
		release()
		c.restartLater(ctx, p)
	case <-time.After(3 * time.Second):
		release()
	}
}

// trapped is a chunkserver that waits at a fault point.
type trapped struct {
	*process
	point string
}

// trapAtPoints stops chunkservers at their next pass of fault points, until release is called. They
// may hold locks there, so virtual time must not pass between reached and release.
func (c *cluster) trapAtPoints(servers []*process, points ...string) (reached <-chan trapped, release func()) {
	all := make(chan trapped, len(servers)*len(points))
	ctx, release := context.WithCancel(c.Context())
	for _, p := range servers {
		for _, point := range points {
			stopped, resume := p.faults.Block(point, p.faults.Hits(point)+1)
			c.zombies.Go(func() {
				defer resume()
				select {
				case <-stopped:
					all <- trapped{p, point}
					<-ctx.Done()
				case <-ctx.Done():
				}
			})
		}
	}
	return all, release
}

// spoilShard switches coding on while a disk writes the first shard wrongly. The leader must find
// that before the last whole replica goes, without a scrub or a read.
func (c *coding) spoilShard() {
	c.Helper()
	reached, release := c.trapAtPoints(c.servers, "store.place")
	c.eventually("set", c.applyCodingSetting)
	select {
	case p := <-reached:
		files, err := filepath.Glob(filepath.Join(p.dir(), "*", "tmp", "*.shard"))
		must(c.T, err)
		c.addToTrace("%s writes a wrong byte into a shard: %v", p.name, c.flipRandomByte(files[0]))
	case <-time.After(patience):
		c.Fatal("no chunk has become shards")
	}
	release()
	var ids []lcfs.ChunkID
	c.eventually("converted", func() (err error) { ids, err = c.checkChunksAtRest(); return err })
	must(c.T, c.verifyReplicas(ids))
}

// failAt makes one of a chunkserver's next copies fail.
func (c *coding) failAt(p *process, err error) {
	p.faults.Fail("store.copy", p.faults.Hits("store.copy")+1, err)
}

// replaceDisk makes a chunkserver's disk fail. The server comes back without its replicas.
func (c *coding) replaceDisk(ctx context.Context, p *process) {
	c.addToTrace("the disk of %s fails", p.name)
	c.failAt(p, syscall.EIO)
	sleepUnlessDone(ctx, c.randomDuration(4*time.Second))
	c.addToTrace("%s gets an empty disk", p.name)
	p.kill(false, 0)
	files := c.replicaFiles(p)
	for _, name := range c.disks {
		files = append(files, filepath.Join(p.dir(), name, "failed"))
	}
	for _, file := range files {
		must(c.T, os.RemoveAll(file))
		must(c.T, disk.SyncDir(filepath.Dir(file)))
	}
	c.restartLater(ctx, p)
}

// revertDisk takes a chunkserver's disk back to an earlier state, whose replicas may have other
// forms and epochs.
func (c *coding) revertDisk(ctx context.Context, p *process) {
	old := p.dirOnDisk() + "-old"
	c.disk.Clone(p.dirOnDisk(), old, true, 0)
	c.addToTrace("the disk of %s is copied", p.name)
	c.awaitChanges(ctx, 1+c.rnd.IntN(12))
	c.addToTrace("%s is killed and goes back", p.name)
	p.killAndRevertTo(old, true, 0)
	c.restartLater(ctx, p)
}

// corruptScatteredShards damages more shards of each chunk than the chunk may lose, but each at
// another offset. Every leaf can still be decoded.
func (c *coding) corruptScatteredShards() {
	c.Helper()
	for _, k := range c.chunkRows() {
		leaves := c.rnd.Perm(int(k.Length / lcfs.LeafSize))
		for _, p := range c.servers {
			r := k.Replica(lcfs.ServerID(p.name))
			if r == nil || r.Shard == erasure.Whole {
				continue
			}
			inShard := func(leaf int) bool { return int64(leaf)*lcfs.LeafSize < k.Size(r.Shard) }
			if i := slices.IndexFunc(leaves, inShard); i >= 0 {
				for _, file := range p.findFiles("*", k.ID, ".shard") {
					c.addToTrace("leaf %d of chunk %s rots on %s: %v", leaves[i], k.ID, p.name,
						c.flipByteAt(file, func(int64) int64 { return int64(leaves[i]) * lcfs.LeafSize }))
				}
				leaves = slices.Delete(leaves, i, i+1)
			}
		}
	}
	c.readAll()
	c.awaitChunksAtRest()
}
