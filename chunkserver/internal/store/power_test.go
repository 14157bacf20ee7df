package store

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/erasure"
	"lcfs/test/harness/lossfs"
)

func TestMain(m *testing.M) {
	lossfs.Main()
	m.Run()
}

func needLossFS(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	if _, err := os.Stat("/dev/fuse"); (os.Getuid() != 0 || err != nil) && os.Getenv("CI") == "" {
		t.Skip("lossfs needs root and /dev/fuse")
	}
	t.Parallel()
}

// TestPowerCutInReplacement cuts the power at each step at which a replica changes its form, and
// afterwards. A start finds the old replica or the new one, and after Finish only the new one.
func TestPowerCutInReplacement(t *testing.T) {
	needLossFS(t)
	power, c := lossfs.Mount(t), sample
	for _, k := range []struct {
		name  string
		old   erasure.Shard
		made  Target
		disks int
		steps []string
	}{
		{"code", 0, c.target(3, 6), 1, []string{"version", "place", "place", "replace", "erase"}},
		{"code-across", 0, c.target(1, 6), 2, []string{"version", "place", "place", "replace", "erase"}},
		{"grow", 3, c.growthTarget(5), 1, []string{"place", "place", "replace", "erase"}},
		{"grow-across", 2, c.growthTarget(5), 2, []string{"place", "place", "replace", "erase"}},
		{"mend", 2, c.target(2, 6), 1, []string{"place", "place"}},
		{"mend-across", 2, c.target(2, 6), 2, []string{"version", "place", "place", "replace", "erase"}},
	} {
		open := func(t *testing.T, name string) *harness {
			dir := filepath.Join(power.Dir, name)
			return newStore(t, []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}[:k.disks]...)
		}
		cut := func(step string) {
			for seed := range uint64(2) {
				name := fmt.Sprint(k.name, "-", step, "-", seed)
				power.Clone(k.name, name, false, seed)
				t.Run(name, func(t *testing.T) { c.checkSurvival(open(t, name), k.old, k.made, step == "done") })
			}
		}
		h := open(t, k.name)
		check(t, osdisk.SyncDir(filepath.Join(power.Dir, k.name)))
		c.putFirst(h, k.old)
		made, done := c.beginCopy(h, k.made), make(chan error, 1)
		resume := func() { go func() { done <- made.Finish() }() }
		for i, step := range k.steps {
			reached, release := h.faults.Block("store."+step, h.faults.Hits("store."+step)+1)
			resume()
			select {
			case <-reached:
			case err := <-done:
				t.Fatalf("%s ended before %s: %v", k.name, step, err)
			}
			cut(fmt.Sprint(i, step))
			resume = release
		}
		resume()
		check(t, <-done)
		cut("done")
	}
}

func (c *coded) checkSurvival(h *harness, old erasure.Shard, made Target, finished bool) {
	r, err := h.Get(1)
	check(h.t, err)
	if finished || r.Epoch == made.Epoch && r.Part() == made.Part {
		c.checkReplica(h, made.Part.Shard, made.Epoch)
	} else {
		c.checkReplica(h, old, 5)
	}
	if version, _ := os.ReadFile(r.disk().path(VersionFile)); r.IsShard() && string(version) != shardVersion {
		h.t.Errorf("a shard lies on a disk of version %q", version)
	}
	if kept, _ := filepath.Glob(filepath.Join(r.disk().dir, "../*/quarantine/*")); slices.ContainsFunc(kept,
		func(name string) bool { return !strings.HasSuffix(name, "leaves") }) {
		h.t.Errorf("garbage in quarantine: %q", kept)
	}
	h.checkFileEndings("chunks/01", r.fileExtensions().data, r.fileExtensions().leaves)
}
