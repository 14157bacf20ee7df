package fs

import (
	"fmt"
	"testing"

	"lcfs/test/harness/memnet"
)

// TestSafetyOfManyNames: Safety stops early in a large tree, and says so, even if the files have no
// chunks.
func TestSafetyOfManyNames(t *testing.T) { memnet.Run(t, testSafetyOfManyNames) }

func testSafetyOfManyNames(t *testing.T) {
	const files = 5
	r := openRoot(t, newConfig(t))
	for i := range files {
		must(t, r.WriteFile(fmt.Sprint(i), nil, 0o644))
	}
	for maxNames, want := range map[int]int{3: 2, files: files - 1, files + 1: files} { // the directory counts, too
		s, err := r.v.measureSafety(bg, ".", maxNames)
		must(t, err)
		if s.Files != want || s.IsPartial != (want < files) {
			t.Errorf("with at most %d names: %+v, want %d of %d files", maxNames, s, want, files)
		}
	}
}
