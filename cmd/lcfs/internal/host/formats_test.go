package host

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestEraseKnowsDocumentedFiles: a file that Erase does not know would keep a new server off the
// disk.
func TestEraseKnowsDocumentedFiles(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/internals/FORMATS.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Chunkserver directory")
	_, table, _ := strings.Cut(section, "| --- |")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := regexp.MustCompile("(?m)^\\| `([\\w.]+)`").FindAllStringSubmatch(table, -1)
	if len(rows) < 10 {
		t.Fatalf("the page has only the files %q", rows)
	}
	for _, row := range rows {
		if !serverFiles[lcfs.RoleChunkserver].MatchString(row[1]) {
			t.Errorf("Erase leaves the file %s", row[1])
		}
	}
}
