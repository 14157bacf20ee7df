package seal

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestLabels finds every label in the tree. docs/internals/FORMATS.md must list them all, and none
// of this package may be the beginning of another.
func TestLabels(t *testing.T) {
	const root = "../.."
	formats, err := os.ReadFile(filepath.Join(root, "docs", "internals", "FORMATS.md"))
	if err != nil {
		t.Fatal(err)
	}
	label := regexp.MustCompile(`"(lcfs/v1/[^"]*)"`)
	var ours []string
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		for _, m := range label.FindAllStringSubmatch(string(b), -1) {
			if !strings.Contains(string(formats), "`"+m[1]+"`") {
				t.Errorf("%s: label %s is not in docs/internals/FORMATS.md", path, m[1])
			}
			if filepath.Base(path) == "labels.go" {
				ours = append(ours, m[1])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range ours {
		for _, b := range ours {
			if a != b && strings.HasPrefix(b, a) {
				t.Errorf("label %s is the beginning of %s", a, b)
			}
		}
	}
	if len(ours) < 13 {
		t.Errorf("only %d labels found", len(ours))
	}
}
