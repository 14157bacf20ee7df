package heal

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
)

// TestDisksOfOneServer moves the only replicas of some files, while a mount reads them through
// their descriptors or through the server. The fast disk fills in the middle of a chunk, a disk is
// added, the server dies in two moves, and the fast disk fails. No program may notice.
func TestDisksOfOneServer(t *testing.T) {
	data, fast, added := t.TempDir(), disktest.Image(t, "ext4", 160<<20), t.TempDir()
	first := filepath.Join(data, "data", Server(0))
	SmallDisk(t, first, "160m")
	SmallDisk(t, added, "320m")
	if err := os.Symlink(fast, first+".fast"); err != nil {
		t.Fatal(err)
	}
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Data: data, Faults: true})
	up := w.UpLater(t)
	awaitReplicas := func(disk string, least, most int) {
		cluster.Wait(t, fmt.Sprint(least, " to ", most, " replicas on ", disk), func() error {
			if found, _ := filepath.Glob(disk + "/chunks/*/*.chunk"); len(found) < least || len(found) > most {
				return fmt.Errorf("it has %v", found)
			}
			return nil
		})
	}
	const files = 6
	for i := range files {
		w.Must(w.Write(fmt.Sprint(i), 4<<20, 0, nil))
		w.Remount(0) // closes the chunk
	}
	awaitReplicas(first, 0, 0)
	w.AwaitStatus("the fast disk", func(s *status.Cluster) bool {
		return len(s.Chunkservers) == 1 && s.Chunkservers[0].Fast != nil && s.Chunkservers[0].Fast.Used > files*4<<20
	})
	stopReading := w.keepReading()
	defer stopReading()

	w.Must(w.Write("before", 1<<20, 0, nil))
	free := disktest.Fill(t, fast)
	w.Must(w.Write("full", 8<<20, 0, nil))
	awaitReplicas(first, files+1, 100)

	w.Kill(t, Server(0))
	w.Must(os.Symlink(added, first+".disk"))
	for _, point := range []string{"store.place", "store.replace"} {
		w.Arm(t, point)
		_ = up() // the server may die before it is ready
		w.Victim(t, point)
	}
	free()
	w.Must(up())
	awaitReplicas(added, 2, 100)

	w.Remount(0)
	disktest.Run(t, "mount", "-o", "remount,abort", fast)
	w.Must(w.Write("failed", 4<<20, 0, nil))
	stopReading()
	w.Sound()
	w.ReadAll()
	if found := cluster.ListQuarantined(first + "*"); len(found) > 0 {
		t.Errorf("the quarantine has %v", found)
	}
}

// keepReading reads the present files in the second mount, past the kernel's cache, until stop.
func (w *CheckedCluster) keepReading() (stop func()) {
	reader, over := *w, make(chan struct{})
	reader.Sums = maps.Clone(w.Sums)
	var reading sync.WaitGroup
	reading.Go(func() {
		for {
			for name := range reader.Sums {
				f, err := os.Open(filepath.Join(reader.Mounts[1], name))
				if err == nil {
					err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
					err = errors.Join(err, f.Close(), reader.Read(1, name))
				}
				if err != nil {
					w.Error(err)
					return
				}
				select {
				case <-over:
					return
				case <-time.After(50 * time.Millisecond):
				}
			}
		}
	})
	return sync.OnceFunc(func() { close(over); reading.Wait() })
}
