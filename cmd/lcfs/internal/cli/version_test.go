package cli

import (
	"runtime/debug"
	"testing"
)

// TestVersion has something to say for every way of building.
func TestVersion(t *testing.T) {
	git := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		name, stamped string
		info          *debug.BuildInfo
		want          string
	}{
		{"scripts/build and packages", "v1.2", &debug.BuildInfo{Main: debug.Module{Version: "v1.1"}}, "v1.2"},
		{"go install …@version, go build in a clone", "", &debug.BuildInfo{Main: debug.Module{Version: "v1.1"}}, "v1.1"},
		{"go build of an older Go", "", &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: git},
			"0123456-dirty"},
		{"without git", "", &debug.BuildInfo{GoVersion: "go1.26", Main: debug.Module{Version: "(devel)"}},
			"unknown (built with go1.26 from sources without git)"},
		{"without modules", "", nil, "unknown"},
	} {
		if got := versionOf(c.stamped, c.info); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if Version() == "" {
		t.Error("this very program has no version")
	}
}
