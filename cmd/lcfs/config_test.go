package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/settings"
)

// TestSections has one configuration file for several services of a machine: a section is for one
// of them and goes before the rest of the file.
func TestSections(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lcfs.toml")
	if err := os.WriteFile(path, []byte(`master = ["a", "b:9500", "::1"]
listen = ":1"
lcfs-master.listen = ":2"
[lcfs-chunkserver]
disk = ["/one", "/two"]
verbose = true
`), 0o600); err != nil {
		t.Fatal(err)
	}
	const masters = "[a:9400,b:9500,[::1]:9400]"
	for _, c := range []struct{ command, flag, want string }{
		{"master", "listen", ":2"}, {"chunkserver", "listen", ":1"}, {"chunkserver", "disk", "[/one,/two]"},
		{"status", "master", masters}, {"mount", "master", masters}, {"chunkserver", "master", masters},
		{"chunkserver", "verbose", "true"},
	} {
		cmd, _, err := newRootCommand().Find([]string{c.command})
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.ParseFlags([]string{"--config", path}); err != nil {
			t.Fatal(err)
		}
		if err := settings.Configure(cmd); err != nil {
			t.Fatal(err)
		}
		if got := cmd.Flag(c.flag).Value.String(); got != c.want {
			t.Errorf("lcfs %s --%s is %s, want %s", c.command, c.flag, got, c.want)
		}
	}
}

// TestSectionOfNothing: no command would read it.
func TestSectionOfNothing(t *testing.T) {
	for _, section := range []string{"lcfs", "lcfs-lcfs"} {
		path := filepath.Join(t.TempDir(), "lcfs.toml")
		if err := os.WriteFile(path, []byte("["+section+"]\nmaster = 'a:9400'\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd, _, _ := newRootCommand().Find([]string{"status"})
		if err := cmd.ParseFlags([]string{"--config", path}); err != nil {
			t.Fatal(err)
		}
		if err := settings.Configure(cmd); err == nil || strings.Contains(err.Error(), "did you mean") {
			t.Errorf("[%s]: %v", section, err)
		}
	}
}

// TestSettingsSpareActions has settings with the names of options that decide one action.
func TestSettingsSpareActions(t *testing.T) {
	dir, write := pathsHome(t)
	write("home/lcfs.toml", "read-only = true\nreplicas = 1\nyes = true\nsince = '1h'\ndata-dir = '/d'\n")
	t.Setenv("LCFS_FORCE", "1")
	t.Setenv("LCFS_PROJECTS", "1")
	for _, c := range []struct{ command, flag, want string }{
		{"key add", "read-only", "false"}, {"key add", "projects", ""}, {"server remove", "force", "false"},
		{"set", "yes", "false"}, {"snapshot delete", "yes", "false"}, {"project set", "yes", "false"},
		{"mount", "read-only", "true"}, {"master", "replicas", "1"}, {"server remove", "data-dir", "/d"},
		{"events", "since", "1h"}, {"restore-files", "yes", "true"},
	} {
		if got := configuredAs(t, dir, c.command, c.flag); got != c.want {
			t.Errorf("lcfs %s --%s is %s, want %s", c.command, c.flag, got, c.want)
		}
	}
}
