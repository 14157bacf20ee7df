package cluster

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestStallDuringSync: each process in turn stands still in the middle of a program's sync, for
// longer than a master waits for its disk. All processes go on, and none blames its disk.
func TestStallDuringSync(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Faults: true})
	file, err := os.Create(filepath.Join(c.Mounts[0], "file"))
	must(t, err)
	defer file.Close()
	points := []string{"consensus.log.sync", "store.sync", "chunkio.commit"}
	for _, point := range points {
		c.ArmStall(t, point)
		synced := make(chan error, 1)
		go func() {
			_, err := file.WriteString(point)
			if err == nil {
				err = file.Sync()
			}
			synced <- err
		}()
		pid := c.AwaitStall(t, point)
		time.Sleep(12 * time.Second)
		must(t, syscall.Kill(pid, syscall.SIGCONT))
		Wait(t, "the sync after a stall at "+point, func() error {
			for _, name := range []string{"master-1", "chunkserver-1", "mount-1"} {
				log, err := os.ReadFile(filepath.Join(c.Dir, "log", name+".log"))
				must(t, err)
				if blame := blamesDisk.Find(log); blame != nil {
					t.Fatalf("after a stall at %s, %s says: %s", point, name, blame)
				}
			}
			if len(synced) == 0 {
				return os.ErrDeadlineExceeded
			}
			return nil
		})
		must(t, <-synced)
		if checkEnded(pid) == nil {
			t.Fatalf("the process has ended after a stall at %s", point)
		}
	}
	if got, err := os.ReadFile(file.Name()); string(got) != strings.Join(points, "") {
		t.Errorf("read %q, %v", got, err)
	}
}

var blamesDisk = regexp.MustCompile(`.*disk.* not answer.*`)
