package state

import "testing"

// TestClusterVersions holds the numbers that released masters exchange, and fails for a command
// that no version includes.
func TestClusterVersions(t *testing.T) {
	if Baseline != 21 || WithSnapshots != 33 || WithShards != 36 || WithProjects != 41 {
		t.Errorf("the released versions are now %d, %d, %d and %d", Baseline, WithSnapshots, WithShards, WithProjects)
	}
	if WithEdits != 52 || WithTouches != 53 || WithRecent != 55 {
		t.Errorf("the versions of 0.4, 0.5 and 0.6 are now %d, %d and %d", WithEdits, WithTouches, WithRecent)
	}
	if RaiseTo(WithEdits).kind() != kindRaiseClusterVersion || RaiseTo(NewestVersion).kind() <= kind(WithEdits) {
		t.Error("a master of 0.4 must know the command for its own version, and stop at that for a later one")
	}
	if last := kind(len(commands) - 1); last > kind(NewestVersion) {
		t.Errorf("%v is newer than NewestVersion: add a version to version.go", last)
	}
}
