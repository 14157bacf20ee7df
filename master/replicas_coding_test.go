package master

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/master/internal/placement"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestCodingIsReported codes a chunk, and looks at the status and the metrics. A mount that cannot
// decode is named once there are shards.
func TestCodingIsReported(t *testing.T) { inVirtualTime(t, testCodingIsReported) }

func testCodingIsReported(t *testing.T) {
	w := newCodingCluster(t, 4)
	w.convert(w.write(codedSize, true), "1 2 3")
	var s status.Cluster
	reports := func(part string) func() bool {
		return func() bool {
			b, err := w.m.askStatus(t.Context())
			return err == nil && json.Unmarshal(b, &s) == nil && strings.Contains(string(b), part)
		}
	}
	harness.Await(t, "the census", reports(`"counted":true,"chunks":1,`))
	if k := s.Coding; s.Health != status.Healthy || k.Code != "2+1" || k.Freed == 0 || k.Stored+k.Freed != 2*k.Bytes {
		t.Errorf("the cluster is %s, with %+v", s.Health, k)
	}
	families, err := w.m.metrics.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]uint64{}
	for _, f := range families {
		got[f.GetName()] = uint64(f.Metric[0].GetGauge().GetValue())
	}
	for name, want := range map[string]uint64{"coding_enabled": 1, "coded_chunks": 1, "coded_bytes": s.Coding.Bytes,
		"coded_stored_bytes": s.Coding.Stored, "coding_freed_bytes": s.Coding.Freed} {
		if value := got["lcfs_cluster_"+name]; value != want {
			t.Errorf("%s is %d, want %d", name, value, want)
		}
	}
}

// TestDrainPausesCoding: no conversion competes with a drain, even for a chunk on other servers.
func TestDrainPausesCoding(t *testing.T) { inVirtualTime(t, testDrainPausesCoding) }

func testDrainPausesCoding(t *testing.T) {
	w := newCodingCluster(t, 4)
	id := w.write(codedSize, true)
	w.awaitForm(id, "0 0")
	w.add(t.TempDir())
	w.awaitHealthy(2)
	during := ""
	err := w.leader().replicas.DrainServer(t.Context(), "cs-4", false, func(*wire.DrainProgress) error {
		time.Sleep(time.Second) // until the leader's survey has the drain
		w.setCoding("on", "0s")
		time.Sleep(20 * time.Second)
		during = w.form(id)
		return lcfs.Interrupted
	})
	if during != "0 0" {
		t.Errorf("during the drain the chunk has the form %q; %v", during, err)
	}
	w.awaitForm(id, "1 2 3 4")
}

// newClusterOnDisks returns a cluster of four chunkservers, each with a disk that a test can
// resize.
func newClusterOnDisks(t *testing.T) (w codingCluster, disks []string) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("making a disk full needs root, to mount one")
	}
	w = newCodingCluster(t, 0)
	for range 4 {
		disk := t.TempDir()
		if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=100g"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
		w.add(disk)
		disks = append(disks, disk)
	}
	return w, disks
}

// leaveFree resizes disks, so that each has so many bytes free.
func leaveFree(t *testing.T, disks []string, free uint64) {
	for _, disk := range disks {
		var st unix.Statfs_t
		err := unix.Statfs(disk, &st)
		if err == nil {
			err = unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("size=", (st.Blocks-st.Bfree)*uint64(st.Bsize)+free))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestNoRoomForShards leaves each disk room for a shard, but not for the bytes that a chunkserver
// keeps free. The status says so until there is room.
func TestNoRoomForShards(t *testing.T) { inVirtualTime(t, testNoRoomForShards) }

func testNoRoomForShards(t *testing.T) {
	w, disks := newClusterOnDisks(t)
	id := w.write(codedSize, true)
	w.awaitForm(id, "0 0")
	leaveFree(t, disks, lcfs.DiskSpare/2)
	harness.Await(t, "the leader to know of the disks", func() bool {
		return !slices.ContainsFunc(w.leader().replicas.Candidates(),
			func(s placement.Server) bool { return s.Free > lcfs.DiskSpare })
	})
	w.setCoding("on", "0s")
	hindrance := func() string { return w.leader().replicas.Coding().Hindrance }
	harness.Await(t, "the status to speak of room", func() bool { return hindrance() == "too few chunkservers have room" })
	if got := w.form(id); got != "0 0" {
		t.Errorf("a conversion has begun that cannot end: %s", got)
	}
	leaveFree(t, disks, 1<<30)
	w.leader().replicas.CodingChanged()
	harness.Await(t, "the shards", func() bool { return strings.HasSuffix(w.form(id), "1 2 3") && hindrance() == "" })
}

// TestShardIsRefused: a chunkserver may report enough room, and have too little on each of its
// disks. The status says that, too.
func TestShardIsRefused(t *testing.T) { inVirtualTime(t, testShardIsRefused) }

func testShardIsRefused(t *testing.T) {
	w := newCodingCluster(t, 4)
	w.awaitForm(w.write(codedSize, true), "0 0")
	for _, s := range w.servers {
		s.cfg.Fault.Fail("store.copy", 0, unix.ENOSPC)
	}
	w.setCoding("on", "0s")
	harness.Await(t, "the status to speak of room", func() bool {
		return w.leader().replicas.Coding().Hindrance == "too few chunkservers have room"
	})
}

// TestNoRoomForReplicas refuses the settings that would turn shards into replicas on full disks,
// and changes none of those that come with them.
func TestNoRoomForReplicas(t *testing.T) { inVirtualTime(t, testNoRoomForReplicas) }

func testNoRoomForReplicas(t *testing.T) {
	w, disks := newClusterOnDisks(t)
	w.convert(w.write(codedSize, true), "1 2 3")
	resize := func(size string, full bool) {
		for _, disk := range disks {
			if err := unix.Mount("", disk, "", unix.MS_REMOUNT, "size="+size); err != nil {
				t.Fatal(err)
			}
			if full && os.WriteFile(disk+"/filler", make([]byte, 16<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
		}
		harness.Await(t, "the leader to know of the disks", func() bool {
			return !slices.ContainsFunc(w.leader().replicas.Candidates(),
				func(s placement.Server) bool { return s.Free <= 0 != full })
		})
	}
	resize("16m", true) // the room for compaction is then larger than the servers' trash
	admin := w.leader().admin
	for key, value := range map[string]string{"coding": "off", "replicas": "3"} {
		err := admin.ChangeSettings(map[string]string{key: value, "balance": "fast"})
		if now := admin.Settings(); lcfs.KindOf(err) != lcfs.NoSpace || now[key] == value || now["balance"] == "fast" {
			t.Errorf("%s=%s gives %v, and the settings %v", key, value, err, now)
		}
	}
	w.setCoding("on", "365d")
	harness.Await(t, "the status to advise no such setting", func() bool { return w.leader().replicas.CommandToLower(1) == "" })
	resize("100g", false)
	w.setCoding("off", "0")
}
