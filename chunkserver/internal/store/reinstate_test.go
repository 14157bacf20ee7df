package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lcfs/pkg/erasure"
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
		"alone":                       {comesBack: true},
		"a shard":                     {aside: 3, comesBack: true},
		"without leaves":              {lacksLeaves: true, comesBack: true},
		"a shard without leaves":      {aside: 1, lacksLeaves: true},
		"with another header":         {isOfAnotherChunk: true},
		"damaged, and the last one":   {isAsideRotten: true, comesBack: true},
		"beside a shorter one":        {inUse: shorter, lacksLeaves: true, comesBack: true},
		"beside an intact one":        {inUse: sample},
		"beside a damaged one":        {inUse: sample, isUsedRotten: true, comesBack: true},
		"both damaged":                {inUse: sample, isUsedRotten: true, isAsideRotten: true},
		"beside a shard":              {inUse: sample, used: 1, comesBack: true},
		"a shard beside another":      {inUse: sample, used: 3, aside: 2},
		"a shard beside a rotten one": {inUse: sample, used: 3, aside: 2, isUsedRotten: true, comesBack: true},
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

func (h *harness) countDataFiles() (n int) {
	for _, pattern := range []string{"quarantine/*.chunk", "quarantine/*.shard", "chunks/*/*.chunk", "chunks/*/*.shard"} {
		files, _ := filepath.Glob(h.disks[0].path(pattern))
		n += len(files)
	}
	return n
}
