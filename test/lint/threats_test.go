package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	named  = regexp.MustCompile("`([a-z/]+)`|\\b(Test[A-Z]\\w*)")
	header = regexp.MustCompile(`^\|[^|]*\| held by \|$`)
)

// TestThreatModel holds that every test which the threat model names exists in the package named
// before it, and that each row of what is held names one.
func TestThreatModel(t *testing.T) {
	text, err := os.ReadFile("../../docs/internals/THREAT-MODEL.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range checkThreats(string(text), func(pkg, test string) bool {
		files, _ := filepath.Glob("../../" + pkg + "/*_test.go") // the pattern is well-formed
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(source), "\nfunc "+test+"(t *testing.T)") {
				return true
			}
		}
		return false
	}) {
		t.Error(problem)
	}
}

func TestCheckThreats(t *testing.T) {
	const top = "| | held by |\n| --- | --- |\n"
	for text, want := range map[string]int{
		top + "| a | `pkg/a` TestA, TestB; `pkg/b` TestC |":      0,
		"In a text (`pkg/a` TestA).\n\n| a | b |\n| no | test |": 0,
		top + "| a | `pkg/a` TestC |":                            1,
		top + "| a | TestA |":                                    1,
		top + "| a | the text |\n| b | `pkg/a` |":                2,
	} {
		if got := checkThreats(text, func(pkg, test string) bool {
			return pkg+test == "pkg/aTestA" || pkg+test == "pkg/aTestB" || pkg+test == "pkg/bTestC"
		}); len(got) != want {
			t.Errorf("%q: found %q, want %d problems", text, got, want)
		}
	}
}

// checkThreats returns a line for each test that is missing or not named.
func checkThreats(text string, exists func(pkg, test string) bool) (problems []string) {
	held, pkg := false, ""
	for line := range strings.SplitSeq(text, "\n") {
		row := strings.HasPrefix(line, "|")
		if !row || header.MatchString(line) {
			held = row
		}
		if row || line == "" { // a name counts to the end of its paragraph or row
			pkg = ""
		}
		tests := 0
		for _, m := range named.FindAllStringSubmatch(line, -1) {
			if m[1] != "" {
				pkg = m[1]
				continue
			}
			if tests++; !exists(pkg, m[2]) {
				problems = append(problems, "docs/internals/THREAT-MODEL.md names "+m[2]+", which is not in "+pkg)
			}
		}
		if held && tests == 0 && !header.MatchString(line) && !strings.HasPrefix(line, "| ---") {
			problems = append(problems, "docs/internals/THREAT-MODEL.md names no test for: "+line)
		}
	}
	return problems
}
