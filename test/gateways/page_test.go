package gateways

import (
	"os"
	"slices"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// codeBlocks returns the blocks in a language ("sh", "ini") that a page of docs has between a
// heading, given without its #, and the next heading. The test fails if there is none.
func codeBlocks(t *testing.T, page, heading, language string) []string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	must(t, err)
	blocks := findBlocks(string(text), heading, language)
	if len(blocks) == 0 {
		t.Fatalf("%s has no block of %s below the heading %q", page, language, heading)
	}
	return blocks
}

func findBlocks(text, heading, language string) (blocks []string) {
	var section, fence, block string
	for line := range strings.Lines(text) {
		switch {
		case fence == "" && strings.HasPrefix(line, "```"):
			fence, block = line, ""
		case fence == "" && strings.HasPrefix(line, "#"):
			section = strings.Trim(line, "# \n")
		case strings.TrimSpace(line) == "```":
			if section == heading && fence == "```"+language+"\n" {
				blocks = append(blocks, block)
			}
			fence = ""
		default:
			block += line
		}
	}
	return blocks
}

// followPage types the sh blocks below a heading of a page into one shell of root, word for word,
// and returns the output. A command that fails ends the test, also inside a pipeline. 'apt install'
// works for the packages of the image.
func followPage(t *testing.T, m *machine.Machine, page, heading string) string {
	t.Helper()
	return m.Run(t, "set -o pipefail\n"+strings.Join(codeBlocks(t, page, heading, "sh"), ""))
}

func TestFindBlocks(t *testing.T) {
	page := strings.ReplaceAll("# A\n'''sh\nno\n'''\n## B\ntext\n'''sh\n# comment\none\n'''\n'''ini\nno\n'''\n"+
		"'''sh\ntwo\n'''\n### C\n'''sh\nno\n'''\n", "'", "`")
	if got, want := findBlocks(page, "B", "sh"), []string{"# comment\none\n", "two\n"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}
