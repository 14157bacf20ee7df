package master

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/master/internal/placement"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestCodingIsReported codes a chunk, and looks at the status and the metrics. A mount that cannot
// decode is named once there are shards.
func TestCodingIsReported(t *testing.T) {
	t.Parallel()
	w := newCodingWard(t, 4)
	w.convert(w.write(codedSize, true), "1 2 3")
	var s status.Cluster
	reports := func(part string) func() bool {
		return func() bool {
			b, err := w.m.askStatus(t.Context())
			return err == nil && json.Unmarshal(b, &s) == nil && strings.Contains(string(b), part)
		}
	}
	waitFor(t, "the census", reports(`"counted":true,"chunks":1,`))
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
	newMount(t, w.m).connect(&wire.Hello{})
	waitFor(t, "the status to name the old mount", reports("an older lcfs runs here:/mnt/test"))
}

// TestNoRoomForReplicas refuses the settings that would turn shards into replicas on full disks,
// and changes none of those that come with them.
func TestNoRoomForReplicas(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("making a disk full needs root, to mount one")
	}
	w := newCodingWard(t, 0)
	var disks []string
	for range 4 {
		disk := t.TempDir()
		if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=100g"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
		w.add(disk)
		disks = append(disks, disk)
	}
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
		waitFor(t, "the leader to know of the disks", func() bool {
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
	resize("100g", false)
	w.setCoding("off", "0")
}
