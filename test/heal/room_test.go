package heal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// TestRoomAfterDeletion fills a small disk from two mounts, each in a directory of its own, deletes
// half of the files, here and there, and goes on writing. Hardly a chunk is empty then, so what is
// left in them has to move first. Writes wait for that, and none fails. A backup does not keep the
// old chunks then.
func TestRoomAfterDeletion(t *testing.T) {
	disk := t.TempDir()
	SmallDisk(t, disk, "1200m")
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Data: disk})
	w.ExpectLoss(t, "mount-1", "mount-2") // of the file that does not fit
	const size = 4 << 20
	mounts := slices.Clone(w.Mounts)
	for i, mnt := range mounts {
		w.Must(os.Mkdir(filepath.Join(mnt, strconv.Itoa(i)), 0o700))
	}
	remove := func(name string) {
		w.Must(os.Remove(filepath.Join(mounts[name[0]-'0'], name)))
		delete(w.Sums, name)
	}
	full := func(kind string, i int) (name string, yes bool) {
		name = fmt.Sprintf("%d/%s%d", i%len(mounts), kind, i)
		w.Mounts[0] = mounts[i%len(mounts)]
		err := w.Write(name, size, 0, nil)
		if err != nil {
			if !errors.Is(err, syscall.ENOSPC) {
				t.Fatal(err)
			}
			remove(name)
		}
		return name, err != nil
	}
	var names []string
	for {
		name, yes := full("old", len(names))
		if yes {
			break
		}
		names = append(names, name)
	}
	w.MustRun(w, "backup", filepath.Join(w.Dir, "lcfs.backup"))
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	deleted := names[:len(names)/2]
	for _, name := range deleted {
		remove(name)
	}
	for i := range len(deleted) / 2 {
		if _, yes := full("new", i); yes {
			t.Fatalf("no room for file %d, after %d of %d were deleted", i, len(deleted), len(names))
		}
	}
	w.ReadAll()
	w.AwaitStatus("the end of the backup's hold", func(s *status.Cluster) bool { return !s.Backups.Manual.Held })
}
