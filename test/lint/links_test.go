package lint

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// tree has the text of each file by its path from the root. Directories and binary files have none.
type tree map[string]string

func readTree(t *testing.T) tree {
	t.Helper()
	files := tree{}
	for _, file := range append(listFiles(t), "../../.ci/run") {
		name := strings.TrimPrefix(file, "../../")
		if within(name, "dist") {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if files[name] = string(text); strings.Contains(files[name], "\x00") {
			files[name] = ""
		}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			files[dir] = ""
		}
	}
	return files
}

func isPage(name string) bool { return path.Ext(name) == ".md" }

func joinLines(text string) string { return strings.Join(strings.Fields(text), " ") }

// TestLinks follows each relative link of each page to its file and its heading.
func TestLinks(t *testing.T) {
	files := readTree(t)
	for name := range files {
		if isPage(name) {
			for _, target := range findBrokenLinks(files, name) {
				t.Errorf("%s links to %s, which is not there, or not in the package", name, target)
			}
		}
	}
}

func TestFindBrokenLinks(t *testing.T) {
	for text, want := range map[string]int{
		"# Top\n[a](#top) [a\nb](../b.md#lcfs-set---json) ![a](../b.md) [a](https://example.org/a)": 0,
		"[a](../b.md#a-mounts-end) [a](../b.md#a-mounts-end-1)":                                     0,
		"`a[1](b)`\n```go\nf[T](x)\n```\n":                                                          0,
		"![a](b.svg) [a](../test/b.txt)":                                                            1,
		"[a](b.md) ![a](a.png) [a](#top)":                                                           3,
		"[a](../b.md#comment) [a](../b.md#a-mounts-end-2)":                                          2,
	} {
		files := tree{"docs/a.md": text, "docs/b.svg": "", "test/b.txt": "",
			"b.md": "## `lcfs set --json`\n```sh\n# comment\n```\n## A mount's end\n### A mount's end\n"}
		if got := findBrokenLinks(files, "docs/a.md"); len(got) != want {
			t.Errorf("%q: found %q, want %d", text, got, want)
		}
	}
}

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan     = regexp.MustCompile("`[^`]*`")
	relativeLink = regexp.MustCompile(`\]\(([^):]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ +(.*)`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN_ -]`)
)

func findBrokenLinks(files tree, page string) (targets []string) {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(files[page], ""), "")
	for _, link := range relativeLink.FindAllStringSubmatch(prose, -1) {
		file, anchor, _ := strings.Cut(link[1], "#")
		if file == "" {
			file = path.Base(page)
		}
		target := path.Join(path.Dir(page), file)
		text, exists := files[target]
		isPackaged := isPage(target) || within(target, "docs")
		hasAnchor := anchor == "" || listAnchors(text)[anchor]
		if !exists || !isPackaged || !hasAnchor {
			targets = append(targets, link[1])
		}
	}
	return targets
}

// listAnchors returns the anchors that GitHub gives to the headings of a page.
func listAnchors(text string) map[string]bool {
	anchors := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		anchor := makeAnchor(m[1])
		for n := 1; anchors[anchor]; n++ {
			anchor = fmt.Sprint(makeAnchor(m[1]), "-", n)
		}
		anchors[anchor] = true
	}
	return anchors
}

func makeAnchor(title string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// TestSourcesNamePages checks the pages that messages, comments, units and scripts name, and the
// titles that they quote in the form: 'Title' in PAGE.
func TestSourcesNamePages(t *testing.T) {
	files := readTree(t)
	for name, text := range files {
		if !isPage(name) && !within(name, "test/lint") {
			for _, place := range findMissingPages(files, text) {
				t.Errorf("%s names %s, which is not there", name, place)
			}
		}
	}
}

func TestFindMissingPages(t *testing.T) {
	files := tree{"README.md": "", "docs/a.md": "## A mount's end\n**Times.** Text\n| The size | Cell |"}
	for text, want := range map[string]int{
		`see 'A mount's end' in docs/a.md, "Times" in docs/a.md, and "The size" in docs/a.md`: 0,
		"file:/usr/share/doc/lcfs/docs/a.md, README.md, docs/*.md, notes.md":                  0,
		"file:/usr/share/doc/lcfs/docs/b.md, GONE.md, docs/a.md#end":                          3,
		`see 'Text' in docs/a.md, and 'A mount' in /usr/share/doc/lcfs/docs/a.md`:             2,
		"\"see 'Gone' \"+\n\t\"in docs/a.md\"":                                                1,
		"// see \"Long\n\t// gone\" in\n# docs/a.md":                                          1,
	} {
		if got := findMissingPages(files, text); len(got) != want {
			t.Errorf("%q: found %q, want %d", text, got, want)
		}
	}
}

var (
	stringBreak  = regexp.MustCompile(`" *\+\s*"`)
	commentBreak = regexp.MustCompile(`\n\s*(//|#)`)
	namedPage    = regexp.MustCompile(`(?:['"]([A-Z](?:[^'"]|\b'\b){0,80})['"] in (?:/[\w/]+/)?)?` +
		`\b((?:docs/[\w/-]+|[A-Z][A-Z0-9-]+)\.md)\b(?:#([\w-]+))?`)
)

func findMissingPages(files tree, text string) (places []string) {
	if !strings.Contains(text, ".md") {
		return nil
	}
	text = joinLines(commentBreak.ReplaceAllString(stringBreak.ReplaceAllString(text, ""), " "))
	for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
		title, name, anchor := m[1], m[2], m[3]
		page, ok := files[name]
		if !ok {
			page, ok = files["docs/internals/"+name]
		}
		if !ok || title != "" && !hasTitle(page, title) || anchor != "" && !listAnchors(page)[anchor] {
			places = append(places, m[0])
		}
	}
	return places
}

// hasTitle reports whether a title is a heading, or begins a bold phrase or a row of a table.
func hasTitle(page, title string) bool {
	return listAnchors(page)[makeAnchor(title)] || strings.Contains(page, "**"+title) || strings.Contains(page, "\n| "+title)
}
