package state

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"lcfs/pkg/lcfs"
)

// releasedFacts has, by format, the lines of listFacts that a store has beyond the earlier stores.
// One script wrote the stores from backupFormat to editsFormat, each with a real cluster. For the
// formats before editsFormat, the master raised the cluster version only to 45, 46 and 51.
// test/cluster/store-release.sh writes the later stores, whose facts each begin anew.
var releasedFacts = map[uint8][]string{
	// lcfs backup; a file is cut from 4 MiB to 1 MiB, and compacted
	backupFormat: {"backup of master-1, saved: true", "chunk c1 of 4197440 bytes is held"},
	// lcfs project create p --quota 1G; a file of 1000 bytes
	metadataFormat: {"project with 1000 of 1073741824 bytes, and 832 of metadata"},
	// lcfs volume create hr --quota 2G; a file of 2000 bytes
	volumeFormat: {"project with 2000 of 2147483648 bytes, and 832 of metadata", "volume hr has a file of 2000 bytes"},
	// after a snapshot: an append, chmod and rm in the first volume, and mv in hr
	editsFormat: {"volume 0: creator on a changed the content of 4097",
		"volume 0: creator on a changed the permissions of 4098", "volume 0: creator on a unlinked 4099",
		"volume 3: creator on a unlinked 16384", "volume 3: creator on a linked 16384"},
	// two projects, one with compressed logs; after a snapshot: a write, chmod, touch and rm
	touchesFormat: {"project with 8893 of 1073741824 bytes, and 832 of metadata",
		"project with 404786 of 1073741824 bytes, and 1536 of metadata", "compression saves 390446 bytes",
		"volume 0: creator on a changed the content of 4102", "volume 0: creator on a changed the permissions of 4105",
		"volume 0: creator on a touched 4104", "volume 0: creator on a unlinked 4099",
		"volume 0: creator on a is a writer"},
	// the same; then a file has "first" and "second" in two recent snapshots, and is removed, and a
	// clean-up removes a file of 6 bytes
	recentFormat: {"project with 8893 of 1073741824 bytes, and 832 of metadata",
		"project with 404786 of 1073741824 bytes, and 1536 of metadata", "compression saves 390446 bytes",
		"volume 0: creator on a changed the content of 4102", "volume 0: creator on a changed the permissions of 4105",
		"volume 0: creator on a touched 4104", "volume 0: creator on a unlinked 4099",
		"volume 0: creator on a is a writer", "volume 0: creator on a changed the content of 8194",
		"volume 0: creator on a unlinked 8194", "volume 0: creator on a unlinked 8195",
		"recent snapshot 2147483650 keeps 6 bytes", "recent snapshot 2147483651 keeps 0 bytes",
		"snapshot 2147483652 of a clean-up keeps 13 bytes"},
}

// TestReleasedStores opens a store of each format that a released master can leave behind, and
// restores its raft snapshot. The code of the commit in the file's name wrote both, after a run of
// a workload. Both must give the same rows, and must reach the newest format.
func TestReleasedStores(t *testing.T) {
	for name, format := range map[string]uint8{
		"1-cf5c48d": version, "2-815ecf3": versionedFormat, "3-815ecf3": snapshotFormat, "4-815ecf3": indexedFormat,
		"5-bc2561e6": codedFormat, "6-bc2561e6": projectFormat, "7-7ae0fbbb": backupFormat,
		"8-7ae0fbbb": metadataFormat, "9-7ae0fbbb": volumeFormat, "10-7ae0fbbb": editsFormat,
		"11-438f834d": touchesFormat, "12-e5ebca6f": recentFormat,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join("testdata", "released", name)
			opened, restored := openTest(t, unpackStore(t, path+".db.zst")), openTest(t, t.TempDir())
			defer opened.Close()
			defer restored.Close()
			stream, err := os.ReadFile(path + ".snapshot")
			if err != nil {
				t.Fatal(err)
			}
			if err := restored.Restore(bytes.NewReader(stream)); err != nil {
				t.Fatal(err)
			}
			if s := opened.totals; s.encode()[0] != format || s.Counters.Inodes < 20 ||
				digestRows(opened) != digestRows(restored) {
				t.Fatalf("the store has format %d and %d inodes, or other rows than its snapshot", s.encode()[0],
					s.Counters.Inodes)
			}
			checkState(t, opened)
			checkReleasedFacts(t, opened, format)
			before := readSchedule(opened)
			applyNext(t, opened, &RaiseClusterVersion{NewestVersion})
			if after := readSchedule(opened); after != before || format == touchesFormat && after.Weekly != 4 {
				t.Errorf("the upgrade turns the schedule %+v into %+v", before, after)
			}
			sweepAll(t, opened)
			for applyNext(t, opened, &CountMetadata{}).More {
			}
			checkState(t, opened)
			checkReleasedFacts(t, opened, format)
			opened.View(func(v *View) {
				if !v.IsIndexed() {
					t.Error("the indexes are incomplete")
				}
				if v.NeedsMetadataCount() {
					t.Error("the metadata is not counted")
				}
			})
		})
	}
}

func checkReleasedFacts(t *testing.T, m *Machine, format uint8) {
	t.Helper()
	if format < backupFormat {
		return
	}
	var got, want []string
	first := uint8(backupFormat)
	if format >= touchesFormat {
		first = format
	}
	for f := first; f <= format; f++ {
		want = append(want, releasedFacts[f]...)
	}
	m.View(func(v *View) { got = listFacts(v) })
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("the store has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// listFacts describes the backups, held chunks, projects, compression, recent snapshots,
// those of clean-ups, further volumes and edits.
func listFacts(v *View) (facts []string) {
	add := func(format string, args ...any) { facts = append(facts, fmt.Sprintf(format, args...)) }
	for _, b := range v.Backups() {
		add("backup of %s, saved: %v", b.Master, b.Saved)
	}
	for _, c := range v.ChunksInClass(ClassHeld, 0, MaxList) {
		if v.Holds().Keeps(&c) {
			add("chunk %s of %d bytes is held", chunkName(c.ID), c.Length)
		}
	}
	projects, _ := v.Projects(0, MaxList)
	for _, p := range projects {
		add("project with %d of %d bytes, and %d of metadata", p.Used.Bytes, p.Quota.Bytes, p.Metadata)
	}
	if saved, _ := v.SavedBytes(); saved != 0 {
		add("compression saves %d bytes", saved)
	}
	for _, s := range v.Snapshots() {
		if s.Recent {
			add("recent snapshot %d keeps %d bytes", s.Number, s.Bytes)
		} else if s.CleanUp {
			add("snapshot %d of a clean-up keeps %d bytes", s.Number, s.Bytes)
		}
	}
	numbers := []lcfs.VolumeNumber{lcfs.FirstVolume}
	for _, volume := range v.Volumes() {
		numbers = append(numbers, volume.Number)
		in := v.In(volume.Number)
		names, _ := in.List(volume.Number.Root(), nil, MaxList)
		for _, d := range names {
			extents, _ := in.Extents(d.Ino, 0, 0)
			for _, e := range extents {
				add("volume %s has a file of %d bytes", volume.Name, e.Len)
			}
		}
	}
	verbs := map[EditKind]string{EditContent: "changed the content of", EditPermissions: "changed the permissions of",
		EditUnlink: "unlinked", EditLink: "linked", EditTouch: "touched"}
	for _, n := range numbers {
		page := v.In(n).ListEdits(v.EditsFrom(), 0, nil, nil)
		for _, w := range page.Writers {
			if w.First != 0 {
				machine, _ := v.In(n).MachineNames(w.Machine)
				add("volume %d: %s on %s is a writer", n, machine.Label, machine.Host)
			}
		}
		for _, row := range page.Rows {
			for _, e := range row.Edits {
				machine, _ := v.In(n).MachineNames(e.Machine)
				add("volume %d: %s on %s %s %d", n, machine.Label, machine.Host, verbs[e.Kind], e.Ino)
			}
		}
	}
	return facts
}

// unpackStore decompresses a state.db into a new directory.
func unpackStore(t *testing.T, path string) (dir string) {
	packed, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	db, err := zstd.DecodeTo(nil, packed)
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, fileName), db, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}
