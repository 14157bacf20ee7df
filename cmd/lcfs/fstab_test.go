package main

import (
	"os"
	"slices"
	"testing"

	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
)

// TestDirsOf checks that a line waits for the directories in its options and in the settings, and
// that the mount of a cluster does not depend on a data directory.
func TestDirsOf(t *testing.T) {
	file := t.TempDir() + "/lcfs.toml"
	if err := os.WriteFile(file, []byte("state-dir = '/keys'\nlcfs-mount.data-dir = '/data'"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LCFS_CONFIG", file)
	for line, want := range map[systemd.Line][]string{
		{Source: "lcfs", Options: "defaults"}:               {"/keys", "/data"},
		{Source: "lcfs", Options: "unknown,data-dir=/disk"}: {"/keys", "/disk"},
		{Source: "lcfs", Options: "master=a:9400"}:          {"/keys"},
		{Source: "a:/", Options: "_netdev"}:                 {"/keys"},
	} {
		if got := settings.DirsOfMount(newRootCommand(), line); !slices.Equal(got, want) {
			t.Errorf("%v needs %v, want %v", line, got, want)
		}
	}
}
