package lint

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// source is a file that a page names, such as `metadata/tx.go`.
var source = regexp.MustCompile("`([\\w/.-]+\\.(?:go|proto|pml|py))`")

// TestPagesNameFiles checks that the source files which a page names exist, so that moving a file
// leads to the sentence about it.
func TestPagesNameFiles(t *testing.T) {
	files := listFiles(t)
	for _, page := range files {
		if filepath.Ext(page) != ".md" {
			continue
		}
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range missing(string(text), files) {
			t.Errorf("%s names %s, which is not there", page, name)
		}
	}
}

// TestMap holds that docs/internals/ARCHITECTURE.md has every package of the product, at least by
// the end of its path.
func TestMap(t *testing.T) {
	text, err := os.ReadFile("../../docs/internals/ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range listPackages(t) {
		name := path.Base(p.ImportPath)
		if len(p.GoFiles) > 0 && !strings.HasPrefix(p.ImportPath, module+"test/") &&
			!strings.Contains(string(text), "`"+name+"`") && !strings.Contains(string(text), "/"+name+"`") {
			t.Errorf("docs/internals/ARCHITECTURE.md does not say what %s owns", p.ImportPath)
		}
	}
}

// TestPageShowsComposeFile holds that readers see the file that test/container runs.
func TestPageShowsComposeFile(t *testing.T) {
	file, err := os.ReadFile("../../deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const page = "docs/gateways/containers.md"
	if !strings.Contains(readTree(t)[page], "```yaml\n"+string(file)+"```") {
		t.Errorf("%s does not show deploy/compose.yaml as it is", page)
	}
}

func TestMissing(t *testing.T) {
	text := "`b.go`, `a/b.go` and `b/b.go`; `/b.go` in `a`, `.go`"
	if got := missing(text, []string{"../../a/b.go"}); !slices.Equal(got, []string{"b/b.go"}) {
		t.Errorf("got %q", got)
	}
}

// missing returns the sources that a text names and that are not among files. The end of a path is
// enough.
func missing(text string, files []string) (names []string) {
	for _, m := range source.FindAllStringSubmatch(text, -1) {
		if !slices.ContainsFunc(files, func(path string) bool {
			return strings.HasSuffix(filepath.ToSlash(path), "/"+strings.TrimPrefix(m[1], "/"))
		}) {
			names = append(names, m[1])
		}
	}
	return names
}
