package cli

import "testing"

func TestNearest(t *testing.T) {
	words := []string{"mount", "umount", "status", "set", "data-dir", "replicas"}
	for word, want := range map[string]string{"mout": "mount", "unmount": "umount", "stauts": "status", "Set": "set",
		"data_dir": "data-dir", "replica": "replicas", "list": "", "x": "", "": ""} {
		if got := NearestWord(word, words); got != want {
			t.Errorf("%q: %q, want %q", word, got, want)
		}
	}
}
