package crowd

import (
	"slices"
	"testing"
)

// TestAuthentic holds that watchers notice bytes that are not where they were written.
func TestAuthentic(t *testing.T) {
	good := slices.Concat(encodeWords(3, 7, 0, 64, 1), make([]byte, 64), encodeWords(3, 7, 128, 64, 2))
	if err := checkOrigin(good, 3, 0); err != nil {
		t.Errorf("a file with a hole: %v", err)
	}
	torn := slices.Clone(good)
	torn[13]++
	for what, bad := range map[string][]byte{
		"another program's":  encodeWords(4, 7, 0, 64, 1),
		"two files":          slices.Concat(encodeWords(3, 7, 0, 64, 1), encodeWords(3, 8, 64, 64, 1)),
		"moved":              good[128:],
		"a changed byte":     torn,
		"the end is missing": good[:60],
	} {
		if checkOrigin(bad, 3, 0) == nil {
			t.Errorf("%s: nobody noticed", what)
		}
	}
}
