package sim

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"lcfs/master"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// chunkRows returns all chunks, from the running master that is furthest ahead.
func (c *cluster) chunkRows() []master.Chunk {
	var best *master.Master
	var newest uint64
	for _, p := range c.masters {
		select {
		case <-p.ready:
			if index, _ := master.StateSum(p.master); !p.dead && !hasEnded(p) && index >= newest {
				best, newest = p.master, index
			}
		default:
		}
	}
	if best == nil {
		return nil
	}
	return master.Chunks(best)
}

// describeLargeChunks lists the replicas of the chunks that are large enough for shards.
func (c *cluster) describeLargeChunks() string {
	var all strings.Builder
	for _, k := range c.chunkRows() {
		if k.Length >= codingLeast && k.State != meta.ChunkDoomed {
			fmt.Fprintln(&all, describeChunk(k))
		}
	}
	return all.String()
}

func describeChunk(k master.Chunk) string {
	text := fmt.Sprintf("chunk %s, %s, code %s", k.ID, k.State, k.Code.Code)
	for _, r := range k.Replicas {
		text += fmt.Sprintf("; %s: %s %s", r.Server, r.State, k.Code.Name(r.Shard))
	}
	return text
}

// closeChunks has each mount close its open chunks, as a verification does.
func (c *coding) closeChunks() {
	for _, k := range c.chunkRows() {
		for _, w := range c.workers {
			if k.State == meta.ChunkOpen {
				_, _ = w.mount.volume.Verify(bg, []lcfs.ChunkID{k.ID}) // settle looks at the result
			}
		}
	}
}

// awaitChunksAtRest waits until every chunk, also of snapshots, is at rest in the form that it
// should have.
func (c *coding) awaitChunksAtRest() {
	c.Helper()
	c.eventually("set", c.applyCodingSetting)
	c.eventually("drained", func() error {
		select {
		case <-c.drained:
		default:
			if c.drained != nil {
				return errors.New(c.describeLargeChunks())
			}
		}
		return nil
	})
	c.closeChunks()
	c.eventually("at rest", func() error {
		ids, err := c.checkChunksAtRest()
		if err != nil {
			return err
		}
		return c.verifyReplicas(ids)
	})
	c.addToTrace("all chunks are at rest:\n%s", c.describeLargeChunks())
}

// checkChunksAtRest returns the closed chunks, or an error if one of them is not as it should be.
func (c *coding) checkChunksAtRest() (ids []lcfs.ChunkID, err error) {
	for _, k := range c.chunkRows() {
		if k.State != meta.ChunkClosed {
			continue
		}
		if err := errors.Join(c.checkForm(k), c.checkOnDisks(k)); err != nil {
			return nil, fmt.Errorf("%w: %s; %d of %d bytes are needed", err, describeChunk(k), k.Live+k.Kept, k.Length)
		}
		ids = append(ids, k.ID)
	}
	return ids, nil
}

// verifyReplicas has all replicas of the chunks read from their disks.
func (c *coding) verifyReplicas(ids []lcfs.ChunkID) error {
	v, err := c.workers[0].mount.volume.Verify(bg, ids)
	if err == nil && len(v.Faults) > 0 {
		err = fmt.Errorf("%+v", *v)
	}
	return err
}

// checkForm returns an error unless a chunk has just the wanted whole replicas, or each shard once.
// It does not use the product's margin.
func (c *coding) checkForm(k master.Chunk) error {
	var have []erasure.Shard
	zones := map[string]uint8{}
	for _, r := range k.Replicas {
		i := slices.IndexFunc(c.servers, func(p *process) bool { return p.name == string(r.Server) })
		if i < 0 || r.State != meta.ReplicaGood {
			return fmt.Errorf("the replica on %s is left over", r.Server)
		}
		have = append(have, r.Shard)
		zone := c.servers[i].zone
		if zones[zone]++; k.Coded() && zone != "" && zones[zone] > k.Code.Parity && len(c.leaving) == 0 {
			return fmt.Errorf("zone %s has too many shards", zone)
		}
	}
	slices.Sort(have)
	want := make([]erasure.Shard, c.replicas)
	if k.Coded() {
		want = nil
		for s := range k.Code.Shards() {
			want = append(want, s+1)
		}
	}
	switch {
	case !slices.Equal(have, want):
		return fmt.Errorf("the shards are %v, want %v", have, want)
	case k.Coded() && !c.on:
		return errors.New("coding is off")
	case k.Coded() && int(k.Code.Parity) < c.replicas-1:
		return errors.New("too few parity shards")
	case !k.Coded() && c.on && c.hasServersForCode() && k.Length >= codingLeast && k.Live >= int64(k.Length)*95/100:
		return errors.New("it should be shards")
	}
	return nil
}

// hasServersForCode reports whether there are servers for two data shards, the parity, and a spare.
func (c *coding) hasServersForCode() bool {
	n, zones := 0, map[string]int{}
	for _, p := range c.servers {
		if zones[p.zone]++; p.zone == "" || zones[p.zone] < c.replicas {
			n++
		}
	}
	return n >= c.replicas+2
}

// checkOnDisks returns an error unless the servers have the files that a chunk's row names, and no
// others.
func (c *coding) checkOnDisks(k master.Chunk) error {
	for _, p := range c.servers {
		var have, want []string
		for _, file := range p.findFiles("*", k.ID, ".*") {
			have = append(have, filepath.Ext(file))
		}
		if r := k.Replica(lcfs.ServerID(p.name)); r != nil && r.Shard == erasure.Whole {
			want = []string{".chunk", ".leaves"}
		} else if r != nil {
			want = []string{".shard", ".shardleaves"}
		}
		if !slices.Equal(have, want) {
			return fmt.Errorf("%s has the files %v, want %v", p.name, have, want)
		}
	}
	return nil
}
