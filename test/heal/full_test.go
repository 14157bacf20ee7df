package heal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestFullDisk fills the disk that all servers share, and lets them start on it too: programs are
// told that there is no room, can read, and go on once there is room again.
func TestFullDisk(t *testing.T) {
	disk := t.TempDir()
	SmallDisk(t, disk, "1g")
	w := NewWard(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 2, Data: disk})
	w.ExpectUndo(t, "mount-1")
	ballast := filepath.Join(disk, "ballast")
	for _, restart := range []bool{false, true} {
		w.Must(w.Write(fmt.Sprint("before", restart), 1<<20, 0, nil))
		w.Must(fill(ballast))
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

// fill makes a file that takes all the room there is.
func fill(path string) error {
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
