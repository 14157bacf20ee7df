package heal

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"lcfs/test/cluster"
)

// TestNewServer gives a cluster whose disks are nearly full another chunkserver: chunks move there,
// each once, and no copy is missing at the end.
func TestNewServer(t *testing.T) {
	top := t.TempDir()
	for i := range 3 {
		SmallDisk(t, filepath.Join(top, "data", Server(i)), "640m")
	}
	w := NewCheckedCluster(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 2, Data: top})
	w.Must(w.Command("set", "erase-after=0s").Run())
	for i := range 6 {
		w.Must(w.Write(fmt.Sprint("f", i), 64<<20, 0, nil))
	}
	w.Up(t, "--chunkservers", "3")
	moved := int64(0)
	cluster.Wait(t, "chunks to move to the new server", func() error {
		s, err := w.Status()
		if err != nil || len(s.Chunkservers) != 3 || s.Chunkservers[2].Chunks < 2 {
			return errors.Join(err, fmt.Errorf("%+v", s.Chunkservers))
		}
		moved = s.Recopies.VerifiedBytes
		return nil
	})
	cluster.Wait(t, "the old ones to have fewer", func() error {
		s, err := w.Status()
		if sum := int64(0); err == nil {
			for _, server := range s.Chunkservers {
				sum += server.Chunks
			}
			if sum == 2*s.Chunks.Total {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%+v", s))
	})
	t.Logf("%d MiB copied", moved>>20)
	w.Sound()
	w.ReadAll()
}
