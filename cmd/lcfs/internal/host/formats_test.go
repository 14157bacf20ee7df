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
	checkDocumentedFiles(t, lcfs.RoleChunkserver, "## Chunkserver directory")
	checkDocumentedFiles(t, lcfs.RoleMaster, "## Master's directory")
}

func checkDocumentedFiles(t *testing.T, role lcfs.Role, heading string) {
	page, err := os.ReadFile("../../../../docs/internals/FORMATS.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), heading)
	_, table, _ := strings.Cut(section, "| --- |")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := regexp.MustCompile("(?m)^\\| `([\\w.]+)`").FindAllStringSubmatch(table, -1)
	if len(rows) < 10 {
		t.Fatalf("the page has only the files %q", rows)
	}
	for _, row := range rows {
		if !serverFiles[role].MatchString(row[1]) {
			t.Errorf("Erase leaves the file %s", row[1])
		}
	}
}
