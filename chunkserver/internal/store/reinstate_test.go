package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

func (c *coded) lack() Lack {
	w := &c.whole
	return Lack{Chunk: 1, Header: w.Header, Length: w.Length, Root: w.Root, Synced: w.Length}
}

// TestReinstate has a replica in quarantine, and may have another in use. A second order never
// changes anything. No replica is lost: they have one epoch, so neither supersedes the other.
func TestReinstate(t *testing.T) {
	t.Parallel()
	shorter := newCoded(int(sample.whole.Length) - 100)
	for name, k := range map[string]struct {
		aside, used                   erasure.Shard
		inUse                         *coded
		isAsideRotten, isUsedRotten   bool
		lacksLeaves, isOfAnotherChunk bool
		comesBack                     bool
	}{
		"alone":                         {comesBack: true},
		"a shard":                       {aside: 3, comesBack: true},
		"without leaves":                {lacksLeaves: true, comesBack: true},
		"a shard without leaves":        {aside: 1, lacksLeaves: true},
		"with another header":           {isOfAnotherChunk: true},
		"damaged, and the last one":     {isAsideRotten: true, comesBack: true},
		"beside a shorter one":          {inUse: shorter, lacksLeaves: true, comesBack: true},
		"beside an intact one":          {inUse: sample},
		"beside a damaged one":          {inUse: sample, isUsedRotten: true, comesBack: true},
		"both damaged":                  {inUse: sample, isUsedRotten: true, isAsideRotten: true},
		"beside a shard":                {inUse: sample, used: 1, comesBack: true},
		"a shard beside another":        {inUse: sample, used: 3, aside: 2},
		"a shard beside a rotten copy":  {inUse: sample, used: 3, aside: 3, isUsedRotten: true, comesBack: true},
		"a shard beside a rotten other": {inUse: sample, used: 3, aside: 2, isUsedRotten: true},
		"a shard beside a rotten whole": {inUse: sample, aside: 2, isUsedRotten: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, lack, replicas := newStore(t), sample.lack(), 1
				ext := sample.putReplica(h, k.aside, 5).fileExtensions()
				h.Quarantine(1, 5)
				aside, _ := filepath.Glob(h.disks[0].path("quarantine", "*"+ext.data))
				if k.isAsideRotten {
					damageFile(t, aside[0], 1000)
				}
				if k.lacksLeaves {
					check(t, os.Remove(strings.TrimSuffix(aside[0], ext.data)+ext.leaves))
				}
				if k.isOfAnotherChunk {
					lack.Header[40]++
				}
				if k.inUse != nil {
					replicas++
					if r := k.inUse.putReplica(h, k.used, 5); k.isUsedRotten {
						damageFile(t, r.dataFile(), 2000)
					}
				}
				for _, want := range []bool{k.comesBack, false} {
					h.restart()
					if offered, _ := h.ListQuarantined(0); want && len(offered) != 1 {
						t.Errorf("the store offers %v", offered)
					}
					if isBack, err := h.Reinstate(lack); isBack != want || err != nil {
						t.Errorf("the replica is back: %v, want %v; %v", isBack, want, err)
					}
				}
				if k.comesBack && !k.isAsideRotten && !k.lacksLeaves {
					sample.checkReplica(h, k.aside, 5)
				}
				if got := h.countDataFiles(); got != replicas {
					t.Errorf("the disk has %d replicas, want %d", got, replicas)
				}
			})
		})
	}
}

// TestReinstateChooses has several replicas in quarantine, of which the obvious one is wrong.
func TestReinstateChooses(t *testing.T) {
	t.Parallel()
	putAside := func(h *harness, shard erasure.Shard, epoch lcfs.Epoch, isCut bool) {
		if r := sample.putReplica(h, shard, epoch); isCut {
			check(h.t, os.Truncate(r.dataFile(), 1000))
		}
		h.Quarantine(1, epoch)
	}
	reinstate := func(h *harness) {
		h.awaitLoaded()
		if isBack, err := h.Reinstate(sample.lack()); !isBack {
			h.t.Fatal("no replica is back: ", err)
		}
	}
	for name, run := range map[string]func(*harness){
		"the newer shard": func(h *harness) {
			putAside(h, 1, 4, false)
			putAside(h, 3, 5, false)
			h.restart()
			reinstate(h)
			sample.checkReplica(h, 3, 5)
		},
		"an older replica before a cut one": func(h *harness) {
			putAside(h, 0, 4, false)
			putAside(h, 0, 5, true)
			h.restart()
			reinstate(h)
			sample.checkReplica(h, 0, 4)
		},
		"a cut replica counts as damaged": func(h *harness) {
			putAside(h, 0, 5, true)
			h.restart()
			reinstate(h)
			h.mu.Lock()
			defer h.mu.Unlock()
			if len(h.damaged) != 1 {
				h.t.Error("the replica counts as intact")
			}
		},
		"the shard in use, if the whole replica cannot move": func(h *harness) {
			putAside(h, 0, 5, false)
			r := sample.putReplica(h, 3, 5)
			h.restart()
			h.awaitLoaded()
			check(h.t, os.WriteFile(r.disk().chunkFile(1), nil, 0o600))
			reinstate(h)
			sample.checkReplica(h, 3, 5)
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(newStore(t)) }) })
	}
}

func (h *harness) countDataFiles() (n int) {
	for _, pattern := range []string{"quarantine/*.chunk", "quarantine/*.shard", "chunks/*/*.chunk", "chunks/*/*.shard"} {
		files, _ := filepath.Glob(h.disks[0].path(pattern))
		n += len(files)
	}
	return n
}
