package main

import (
	"strings"
	"testing"
)

// TestSpellings gives flags the spellings that other flags and settings take.
func TestSpellings(t *testing.T) {
	for _, c := range []struct{ command, arg, flag, want string }{
		{"mount", "--read-only=yes", "read-only", "true"}, {"mount", "-oallow_other=Off", "allow-other", "false"},
		{"status", "--verbose=on", "verbose", "true"}, {"mount", "--wait=2 min", "wait", "2m0s"},
		{"token create", "--ttl=1d", "ttl", "24h0m0s"}, {"key add", "--projects=no", "projects", "false"},
		{"project set", "--snapshots=yes", "snapshots", "yes"},
	} {
		cmd, _, _ := newRootCommand().Find(strings.Fields(c.command))
		if err := cmd.ParseFlags([]string{c.arg}); err != nil || cmd.Flag(c.flag).Value.String() != c.want {
			t.Errorf("lcfs %s %s gives %q, %v", c.command, c.arg, cmd.Flag(c.flag).Value, err)
		}
	}
}
