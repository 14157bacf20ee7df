package state

import "testing"

// TestClusterVersions holds the numbers that released masters exchange, and fails for a command
// that no version includes.
func TestClusterVersions(t *testing.T) {
	if Release1 != 21 || Release2 != 33 || Release3 != 36 || Release4 != 41 {
		t.Errorf("the versions of the releases are now %d, %d, %d and %d", Release1, Release2, Release3, Release4)
	}
	if last := kind(len(commands) - 1); last > kind(NewestVersion) {
		t.Errorf("%v is newer than NewestVersion: add a version to version.go", last)
	}
}
