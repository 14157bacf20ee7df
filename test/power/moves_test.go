package power

import (
	"fmt"
	"os"
	"testing"

	"lcfs/pkg/disk"
	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
)

// TestMoves kills chunkservers while they move replicas off their fast disks. All disks lie on one
// filesystem that is more than three quarters full, so each closed replica moves. It must stay
// below nine tenths, or the fast disks get no new chunks.
func TestMoves(t *testing.T) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	below, usual := disktest.Image(t, "ext4", 64<<30), os.TempDir()
	disktest.Run(t, "fallocate", "--length", "46500M", below+"/others")
	t.Setenv("TMPDIR", below)
	power := lossfs.Mount(t)
	t.Setenv("TMPDIR", usual)
	for n := range 3 {
		if err := disk.MkdirAll(fmt.Sprint(power.Dir, "/data/chunkserver-", n+1, ".fast")); err != nil {
			t.Fatal(err)
		}
	}
	c, r := newClusterOn(t, power)
	steps := r.shuffled([]point{{"store.place", 0, killChunkserver}, {"store.replace", 0, killChunkserver}})
	for i := range harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 1) {
		r.strike(c, steps[i%2])
	}
	r.sound(c)
	if found := cluster.ListQuarantined(power.Dir + "/data/chunkserver-*"); len(found) > 0 {
		t.Errorf("the quarantine has %v", found)
	}
}
