package fs

import (
	"fmt"
	"testing"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestLogOfRandomChanges checks that the log has a machine for each change, and misses no name that
// Diff reports.
func TestLogOfRandomChanges(t *testing.T) { memnet.Run(t, testLogOfRandomChanges) }

func testLogOfRandomChanges(t *testing.T) {
	t.Log("seed", *seed)
	v := openVolume(t, newConfig(t))
	w := opstest.New(*seed, 0, []lcfs.Ino{lcfs.RootIno}, v.ops)
	for i := range 5 {
		name := fmt.Sprint("s", i)
		takeSnapshot(t, v, name)
		for range *steps / 8 {
			must(t, w.Step())
		}
		log, err := v.Log(bg, LogQuery{Since: name})
		must(t, err)
		logged := map[string]bool{}
		for _, e := range log.Entries {
			if logged[string(e.Path)] = true; e.Machine != "creator" {
				t.Errorf("since %s, %s was %s by %s", name, e.Path, e.What, e.Machine)
			}
		}
		list, err := v.Diff(bg, name, "", "/")
		must(t, err)
		for _, d := range list {
			if d.What == diff.Removed { // the two name its directory differently if that has moved
				continue
			}
			own, err := v.Log(bg, LogQuery{Path: []byte(d.Path), Since: name})
			if !logged[d.Path] || len(own.Entries) == 0 {
				t.Errorf("since %s, a log lacks %+v; the file's own has %d entries, %v", name, d, len(own.Entries), err)
			}
		}
	}
	must(t, v.Close(bg))
}
