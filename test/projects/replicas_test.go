package projects

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/test/cluster"
)

// info returns where the bytes of a file are, as the second mount sees it.
func (r *rig) info(name string) (info fs.Info) {
	r.Helper()
	r.Must(json.Unmarshal(r.run(r.Command("info", "--json", r.path(1, name))), &info))
	return info
}

// hasReplicas checks that each chunk of a file has so many replicas, in this state.
func hasReplicas(info fs.Info, replicas int, state string) error {
	for _, c := range info.Chunks {
		n := 0
		for _, r := range c.Replicas {
			if r.State == state {
				n++
			}
		}
		if n != replicas || len(c.Replicas) != replicas {
			return fmt.Errorf("want %d replicas that are %s: %+v", replicas, state, c)
		}
	}
	return nil
}

func TestReplicas(t *testing.T) {
	t.Parallel()
	r := newRigIn(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 3, Replicas: 2, Mounts: 2}))
	r.project("create", "safe", "--replicas", 3)
	r.project("create", "safe/inner")
	r.project("create", "scratch", "--replicas", 1)
	for dir, replicas := range map[string]int{".": 2, "safe": 3, "safe/inner": 3, "scratch": 1} {
		r.put(0, dir+"/small", kib)
		r.put(0, dir+"/large", 5*mib)
		r.shell(0, "echo line >>"+dir+"/appended; sync "+dir+"/appended")
		for _, name := range []string{"/small", "/large", "/appended"} {
			r.Must(hasReplicas(r.info(dir+name), replicas, "writing"))
		}
	}
	if outer, inner := r.info("safe/small"), r.info("safe/inner/small"); outer.Chunks[0].ID != inner.Chunks[0].ID {
		t.Error("small files of two projects with the same rule share no chunk")
	}

	const writes = 300 // enough for the mount to defragment the file
	log := r.open(0, "safe/log", os.O_WRONLY)
	for i := range int64(writes) {
		_, err := log.WriteAt([]byte("x"), i)
		r.Must(errors.Join(err, log.Sync()))
	}
	cluster.Wait(r, "the file to be defragmented", func() error {
		if info := r.info("safe/log"); len(info.Extents) > writes/2 {
			return fmt.Errorf("it has %d extents", len(info.Extents))
		}
		return nil
	})
	r.Must(hasReplicas(r.info("safe/log"), 3, "writing"))

	r.Must(log.Close())
	r.Remount(0) // which closes its chunks
	from, to := r.open(0, "scratch/large", os.O_RDONLY), r.open(0, "safe/copy", os.O_WRONLY)
	_, err := unix.CopyFileRange(int(from.Fd()), nil, int(to.Fd()), nil, 5*mib, 0)
	r.Must(errors.Join(err, to.Sync()))
	cluster.Wait(r, "the shared bytes to get more replicas", func() error {
		return hasReplicas(r.info("scratch/large"), 3, "good")
	})
}
