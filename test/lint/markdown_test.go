package lint

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const maxText = 100 // columns of Markdown

var fix = flag.Bool("fix", false, "wrap the Markdown pages, and lower the record of conditions")

// TestMarkdown holds that paragraphs and list items are filled up to maxText columns, so that a
// change shows as one. Tables, headings, code and generated pages are free.
func TestMarkdown(t *testing.T) {
	for _, path := range listFiles(t) {
		if filepath.Ext(path) != ".md" {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		wrapped := wrapMarkdown(string(text))
		if wrapped == string(text) {
			continue
		}
		if !*fix {
			t.Errorf("%s is not wrapped at %d columns: run 'go test ./test/lint -run TestMarkdown -fix'", path, maxText)
		} else if err := os.WriteFile(path, []byte(wrapped), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// listFiles returns all files of the tree but for those in bin and in hidden directories.
func listFiles(t *testing.T) (paths []string) {
	t.Helper()
	const root = "../.."
	if err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && (d.Name() == "bin" || d.Name()[0] == '.') {
			return filepath.SkipDir
		}
		if err == nil && !d.IsDir() {
			paths = append(paths, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return paths
}

func TestWrapMarkdown(t *testing.T) {
	word := strings.Repeat("w", maxText/2-1)
	for text, want := range map[string]string{
		"a\nb\n\nc\n":                            "a b\n\nc\n",
		word + " " + word + " a\n":               word + " " + word + "\na\n",
		"- a\nb\n- c\n  d\n":                     "- a b\n- c d\n",
		"12. " + word + "\n" + word + " a\n":     "12. " + word + "\n    " + word + " a\n",
		"| a |\n| b |\n":                         "| a |\n| b |\n",
		"<!-- Generated -->\na\nb\n":             "<!-- Generated -->\na\nb\n",
		"# a\nb\n":                               "# a\nb\n",
		"a\n```sh\nb\nc\n```\n":                  "a\n```sh\nb\nc\n```\n",
		"a\n\n    b\n    c\n":                    "a\n\n    b\n    c\n",
		word + " `a " + word + "` b\n":           word + "\n`a " + word + "` b\n",
		word + " " + word + " - a\n":             word + "\n" + word + " - a\n",
		"- a\n\n  b\n  c\n\n      code\n\n- d\n": "- a\n\n  b c\n\n      code\n\n- d\n",
	} {
		if got := wrapMarkdown(text); got != want {
			t.Errorf("%q became\n%q, want\n%q", text, got, want)
		}
	}
}

var (
	listItem = regexp.MustCompile(`^ *([-*+]|\d+[.)]) +`)
	asIs     = regexp.MustCompile(`^(#|\||>|<|---)`)
	marker   = regexp.MustCompile(`^([-*+#>|]+|\d+[.)])$`) // would begin something at the start of a line
)

// wrapMarkdown fills the paragraphs of a page.
func wrapMarkdown(page string) string {
	if strings.HasPrefix(page, "<!-- Generated ") {
		return page
	}
	var out strings.Builder
	var words []string // of the paragraph so far
	first, rest := "", ""
	flush := func() {
		if len(words) > 0 {
			fill(&out, words, first, rest)
		}
		words, first = nil, rest
	}
	code := false
	for _, line := range strings.SplitAfter(page, "\n") {
		text := strings.TrimLeft(line, " ")
		indent := line[:len(line)-len(text)]
		fence := strings.HasPrefix(text, "```")
		item := listItem.FindString(line)
		switch {
		case fence || code:
			flush()
			code = code != fence
			out.WriteString(line)
		case strings.TrimSpace(line) == "":
			flush()
			out.WriteString(line)
		case len(words) == 0 && item == "" && len(indent) >= len(rest)+4 || asIs.MatchString(text):
			flush()
			out.WriteString(line)
		default:
			if item != "" {
				flush()
				first, rest = item, strings.Repeat(" ", len(item))
			} else if len(words) == 0 {
				first, rest = indent, indent
			}
			words = append(words, strings.Fields(line[len(item):])...)
		}
	}
	flush()
	return out.String()
}

// fill writes words, as many on each line as there is room for. It does not break `code`.
func fill(out *strings.Builder, words []string, first, rest string) {
	for i := 1; i < len(words); {
		if marker.MatchString(words[i]) || strings.Count(words[i-1], "`")%2 == 1 {
			words[i-1] += " " + words[i]
			words = append(words[:i], words[i+1:]...)
		} else {
			i++
		}
	}
	line := first + words[0]
	for _, word := range words[1:] {
		if utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > maxText {
			out.WriteString(line + "\n")
			line = rest + word
		} else {
			line += " " + word
		}
	}
	out.WriteString(line + "\n")
}
