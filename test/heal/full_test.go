package heal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// TestFullDisk fills the disk that all servers share, and lets them start on it too: programs are
// told that there is no room, can read, and go on once there is room again.
func TestFullDisk(t *testing.T) {
	disk := t.TempDir()
	SmallDisk(t, disk, "1g")
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 2, Data: disk})
	w.ExpectLoss(t, "mount-1")
	ballast := filepath.Join(disk, "ballast")
	for _, restart := range []bool{false, true} {
		w.Must(w.Write(fmt.Sprint("before", restart), 1<<20, 0, nil))
		w.Must(fillDisk(ballast))
		cluster.Wait(t, "a program to hear that there is no room", func() error {
			err := w.Write("too much", 4<<20, 0, nil)
			if err != nil && !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("written to a full disk: %v", err)
			}
			if err == nil {
				return errors.New("there still is")
			}
			return nil
		})
		delete(w.Sums, "too much")
		if restart {
			for _, name := range []string{"master-1", Server(0), Server(1)} {
				w.Kill(t, name)
			}
			w.Up(t)
		}
		w.ReadAll()
		w.Must(os.Remove(ballast))
		cluster.Wait(t, "room", func() error { return w.Write(fmt.Sprint("after", restart), 1<<20, 0, nil) })
	}
	w.Sound()
}

// TestOneFullServer fills the small disk of one of three chunkservers from a project that wants
// three replicas. Programs get ENOSPC there instead of fewer replicas, and go on elsewhere. After a
// deletion, they wait for compaction.
func TestOneFullServer(t *testing.T) {
	data := t.TempDir()
	SmallDisk(t, filepath.Join(data, "data", Server(2)), "260m")
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Data: data})
	w.ExpectLoss(t, "mount-1") // of the file that does not fit
	project := filepath.Join(w.Mounts[0], "safe")
	w.MustRun(t, "project", "create", project, "--replicas", "3")
	const size = 8 << 20
	remove := func(i int) {
		w.Must(os.Remove(filepath.Join(project, fmt.Sprint(i))))
		delete(w.Sums, fmt.Sprint("safe/", i))
	}
	n := 0
	for ; ; n++ {
		if err := w.Write(fmt.Sprint("safe/", n), size, 0, nil); errors.Is(err, syscall.ENOSPC) {
			break
		} else if err != nil || n*size > 260<<20 {
			t.Fatalf("file %d, of which the small disk can have no replica: %v", n, err)
		}
	}
	remove(n)
	w.says("DEGRADED", 3, "chunkserver-3 is full, so programs find no space for new data that wants 3 replicas")
	var space syscall.Statfs_t
	if w.Must(syscall.Statfs(project, &space)); int64(space.Bavail)*space.Bsize > 130<<20 {
		t.Errorf("df promises %d MiB", int64(space.Bavail)*space.Bsize>>20)
	}
	w.Must(w.Write("outside", size, 0, nil))
	w.Whole()

	for i := range n {
		if i%8 != 0 { // no chunk becomes empty
			remove(i)
		}
	}
	w.Must(w.Write("safe/after", size, 0, nil))
	w.Whole()
	w.ReadAll()
}

// TestOutageCostsNoSnapshot lets the repairs of an outage and a program fill the other servers. The
// snapshot alone has half of the data.
func TestOutageCostsNoSnapshot(t *testing.T) {
	data := t.TempDir()
	for i := range 3 {
		SmallDisk(t, filepath.Join(data, "data", Server(i)), "700m")
	}
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Data: data})
	w.ExpectLoss(t, "mount-1") // of the file that does not fit
	remove := func(name string) {
		w.Must(os.Remove(filepath.Join(w.Mounts[0], name)))
		delete(w.Sums, name)
	}
	w.Must(w.Write("old", 250<<20, 0, nil))
	w.End("master-1") // the next term soon takes the first snapshot
	w.Up(t)
	w.AwaitStatus("a snapshot", func(s *status.Cluster) bool { return s.Snapshots.Total > 0 })
	remove("old")
	w.Must(w.Write("new", 250<<20, 0, nil))

	w.Kill(t, Server(0))
	w.AwaitStatus("a dead server", func(s *status.Cluster) bool { return s.Health == status.Degraded })
	w.Whole()
	if err := w.Write("too much", 300<<20, 0, nil); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a file that needs the snapshot's room gets %v", err)
	}
	remove("too much")
	w.Up(t)
	w.Whole()
	w.Must(w.Write("after", 8<<20, 0, nil))
	w.AwaitStatus("its end", func(s *status.Cluster) bool { return s.Health == status.Healthy })
	w.AwaitStatus("the snapshot", func(s *status.Cluster) bool { return s.Snapshots.Yielded == 0 })
	w.ReadAll()
}

// fillDisk makes a file that takes all the room there is.
func fillDisk(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	zero, err := os.Open("/dev/zero")
	if err != nil {
		return err
	}
	defer zero.Close()
	if _, err = io.Copy(f, zero); errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return fmt.Errorf("the disk did not get full: %w", err)
}
