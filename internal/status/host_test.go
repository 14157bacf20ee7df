package status

import (
	"cmp"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

func TestCompareIDs(t *testing.T) {
	sorted := []lcfs.ServerID{"", "a", "c", "c-", "c-02", "c-2", "c-2a", "c-10", "c-99999999999999999999999", "c-a",
		"r2-d9", "r2-d10", "r10-d1"}
	for i, a := range sorted {
		for j, b := range sorted {
			if got := CompareIDs(a, b); got != cmp.Compare(i, j) {
				t.Errorf("%q against %q: %d", a, b, got)
			}
		}
	}
}

func TestCleanHost(t *testing.T) {
	for name, want := range map[string]string{
		"Node_1.example-a":         "Node_1.example-a",
		"a\x1b[2J: 'rm x'\n\xff":   "a??2J???rm?x???",
		strings.Repeat("n", 10000): strings.Repeat("n", 64),
	} {
		if got := CleanHost(name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}
