package store

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// TestQuarantineIsReviewed puts a replica into quarantine, and another one into use. The first goes
// only if the second is newer, intact, and has all its bytes.
func TestQuarantineIsReviewed(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		old, kept erasure.Shard
		epoch     lcfs.Epoch // of the replica in use; the other has 5
		change    func(t *testing.T, old string, kept *Replica)
		isErased  bool
	}{
		"newer":                    {epoch: 6, isErased: true},
		"whole instead of shard":   {old: 1, epoch: 6, isErased: true},
		"the same shard":           {old: 1, kept: 1, epoch: 6, isErased: true},
		"older":                    {epoch: 4},
		"of the same epoch":        {epoch: 5},
		"shard instead of whole":   {kept: 1, epoch: 6},
		"another shard":            {old: 1, kept: 2, epoch: 6},
		"damaged":                  {epoch: 6, change: damageKeptReplica},
		"shorter":                  {epoch: 6, change: lengthenOldReplica},
		"beside unreadable leaves": {epoch: 6, change: damageOldLeaves},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newStore(t)
				synctest.Wait()
				ext := sample.putReplica(h, k.old, 5).fileExtensions()
				h.Quarantine(1, 5)
				kept := sample.putReplica(h, k.kept, k.epoch)
				files, _ := filepath.Glob(h.disks[0].path("quarantine", "*"+ext.data))
				if k.change != nil {
					k.change(t, files[0], kept)
				}
				time.Sleep(diskPace + time.Second)
				bytes := h.Usage().Quarantined
				if k.isErased {
					h.checkFileEndings("quarantine")
				} else {
					h.checkFileEndings("quarantine", ext.data, ext.leaves)
				}
				if isCounted := bytes >= int64(len(sample.shards[k.old])); isCounted == k.isErased || bytes < 0 {
					t.Errorf("%d bytes count as in quarantine", bytes)
				}
				check(t, os.RemoveAll(h.disks[0].path("quarantine")))
				time.Sleep(diskPace)
				if bytes := h.Usage().Quarantined; bytes != 0 {
					t.Errorf("%d bytes count after the operator has removed the files", bytes)
				}
			})
		})
	}
}

func damageKeptReplica(t *testing.T, _ string, kept *Replica) { damageFile(t, kept.dataFile(), 1000) }

func damageOldLeaves(t *testing.T, old string, _ *Replica) {
	damageFile(t, old[:len(old)-len(chunkExt)]+leavesExt, 20)
}

// lengthenOldReplica turns the replica in quarantine into an open one with a further byte.
func lengthenOldReplica(t *testing.T, old string, kept *Replica) {
	head := leavesHead{Tree: kept.tree, State: Writing, Epoch: 5, Header: kept.Header}
	check(t, os.WriteFile(old[:len(old)-len(chunkExt)]+leavesExt, head.appendTo(nil), 0o600))
	check(t, os.Truncate(old, int64(kept.Length())+1))
}
