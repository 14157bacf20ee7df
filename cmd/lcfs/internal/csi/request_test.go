package csi

import (
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestChooseQuota(t *testing.T) {
	for _, c := range []struct {
		size          sizeRange
		content, want int64
	}{
		{sizeRange{}, 0, defaultQuota},
		{sizeRange{}, 3 * defaultQuota, 3 * defaultQuota},
		{sizeRange{least: 100}, 0, 100},
		{sizeRange{least: 100}, 200, 100},
		{sizeRange{most: 100}, 0, 100},
		{sizeRange{most: 2 * defaultQuota}, 0, defaultQuota},
		{sizeRange{100, 300}, 200, 200},
		{sizeRange{100, 300}, 400, 300},
	} {
		if got := c.size.chooseQuota(c.content); got != c.want || !c.size.accepts(got) {
			t.Errorf("%+v with %d bytes gets the quota %d, want %d", c.size, c.content, got, c.want)
		}
	}
}

// TestIDs: stored volumes keep their ids, and no name becomes a path, a draft or another name's id.
func TestIDs(t *testing.T) {
	const hashed = "_c14cddc033f64b9dea80ea675cf280a015e672516090a5626781153dc68fea11"
	if plain, other := idForName("pvc-1"), idForName("a/b"); plain != "pvc-1" || other != hashed {
		t.Errorf("the ids are %s and %s", plain, other)
	}
	for _, name := range []string{".", "..", "a/b", ".a.unfinished", "a.b", "-a", "a\n", hashed, strings.Repeat("a", 101)} {
		if id := idForName(name); id == name || !validID(id) || name != hashed && validID(name) {
			t.Errorf("%q has the id %q", name, id)
		}
	}
}

func TestShowsVolume(t *testing.T) {
	for root, want := range map[string][2]bool{ // shows the volume; it is deleted
		"/k/volumes/v/data":          {true, false},
		"/volumes/v/data":            {true, false},
		"/k/volumes/v/data//deleted": {true, true},
		"/k/.trash/v.ABC/data":       {true, true},
		"/":                          {},
		"/k/volumes/v":               {},
		"/k/volumes/v2/data":         {},
		"/k/volumes/v/data/data":     {},
		"/k/.clones/v/data":          {},
	} {
		m := &mountinfo.Info{Root: root, FSType: fsType}
		if got := [2]bool{showsVolume(m, "v"), showsDeleted(m)}; got != want {
			t.Errorf("%s: %v, want %v", root, got, want)
		}
		if m.FSType = "ext4"; showsVolume(m, "v") {
			t.Errorf("%s of ext4 passes for a volume", root)
		}
	}
}
