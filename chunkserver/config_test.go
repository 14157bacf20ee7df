package chunkserver

import (
	"slices"
	"testing"
)

// TestMastersToTry checks that a setting does not hide the masters that the server has met since.
func TestMastersToTry(t *testing.T) {
	c := Config{Disks: []string{t.TempDir()}, Masters: []string{"new:9400"}}
	if got, err := c.mastersToTry(); err != nil || !slices.Equal(got, c.Masters) {
		t.Errorf("without noted masters the server tries %v, %v", got, err)
	}
	if err := saveMasters(c.Disks[0], []string{"b:9400", "new:9400"}); err != nil {
		t.Fatal(err)
	}
	if got, err := c.mastersToTry(); err != nil || !slices.Equal(got, []string{"new:9400", "b:9400"}) {
		t.Errorf("the server tries %v, %v", got, err)
	}
}
