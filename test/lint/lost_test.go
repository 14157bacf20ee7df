package lint

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// TestLossMessages checks that a mount still logs the messages for which test/cluster looks.
func TestLossMessages(t *testing.T) {
	left := slices.Concat(cluster.LossMessages, cluster.SalvageMessages)
	for _, p := range listPackages(t) {
		if !within(p.ImportPath, module+"fs") {
			continue
		}
		for _, name := range p.GoFiles {
			src, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			left = slices.DeleteFunc(left, func(message string) bool { return strings.Contains(string(src), `"`+message) })
		}
	}
	for _, message := range left {
		t.Errorf("no mount logs %q; test/cluster/lost.go needs the new message", message)
	}
}
