package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestManual has a page for each command, with its options and examples, and mandoc complains about
// none.
func TestManual(t *testing.T) {
	dir := t.TempDir()
	cmd := newRootCommand()
	cmd.SetArgs([]string{"manual", dir})
	if err := cmd.Execute(); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(dir + "/*.1") // the pattern is well-formed
	if len(files) < 20 {
		t.Errorf("there are only %d pages", len(files))
	}
	mount := buildManualPages(cmd, "2026-12-21")["lcfs-mount.1"]
	for _, want := range []string{".TH \"LCFS\\-MOUNT\" 1 2026-12-21", "\n.B \\-f, \\-\\-foreground\n",
		"\n.B \\-\\-memory\\-limit VALUE\n", "\nlcfs mount \\-\\-replace /mnt/team\n"} {
		if !strings.Contains(mount, want) {
			t.Errorf("lcfs-mount(1) lacks %q", want)
		}
	}
	if strings.Contains(mount, "ready\\-fd") {
		t.Error("lcfs-mount(1) has an option that is not for people")
	}
	files = append(files, "../../deploy/mount.lcfs.8")
	mandoc, err := exec.LookPath("mandoc")
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("mandoc is missing: nothing has checked how the pages are set")
	}
	if out, err := exec.Command(mandoc, append([]string{"-Tlint", "-Wwarning"}, files...)...).CombinedOutput(); err != nil {
		t.Errorf("mandoc: %v\n%s", err, out)
	}
}

// TestEscape shows that nothing of a text is taken for a command of roff.
func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		"a-b":        `a\-b`,
		".TH\n.SH x": "\\&.TH\n\\&.SH x",
		"'don't'":    `\(aqdon\(aqt\(aq`,
		`\n`:         `\en`,
		"5b3f…":      `5b3f\[u2026]`,
	} {
		if got := escapeRoff(text); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
