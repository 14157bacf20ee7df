package lint

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

const (
	maxManualWords    = 25_000
	maxReferenceWords = 40_000
	upgradePage       = "docs/11-upgrade.md"
	oldVersionsPage   = "docs/reference/old-versions.md"
	knownFaultsPage   = "docs/reference/known-faults.md"
	commandsPage      = "docs/reference/commands.md"
)

// TestManualLength keeps the manual short enough to be read.
func TestManualLength(t *testing.T) {
	if n := countWords(readTree(t), inManual); n > maxManualWords {
		t.Errorf("the manual has %d words, and may have %d: move details to docs/reference", n, maxManualWords)
	}
}

// TestReferenceLength keeps the reference from taking every exception that the manual has no room
// for.
func TestReferenceLength(t *testing.T) {
	if n := countWords(readTree(t), inReference); n > maxReferenceWords {
		t.Errorf("the reference has %d words, and may have %d: state each rule once, and move formulas to their doc.go",
			n, maxReferenceWords)
	}
}

func TestCountWords(t *testing.T) {
	files := tree{"README.md": "one  two\n", "docs/01-a.md": "| three |", "docs/gateways/a.md": "six\nseven",
		"CONTRIBUTING.md": "no", "docs/a.svg": "no", "docs/reference/a.md": "no", "docs/internals/a.md": "no",
		commandsPage: "no", knownFaultsPage: "no", oldVersionsPage: "no"}
	if n := countWords(files, inReference); n != 1 {
		t.Errorf("counted %d words of the reference, want 1", n)
	}
	if n := countWords(files, inManual); n != 7 {
		t.Errorf("counted %d words, want 7", n)
	}
}

// countWords counts as wc -w does.
func countWords(files tree, includes func(name string) bool) (n int) {
	for name, text := range files {
		if includes(name) {
			n += len(strings.Fields(text))
		}
	}
	return n
}

// inReference leaves out the page that is generated from the help texts. It also leaves out the
// known faults and the old versions, because a limit must never discourage the report of a fault.
func inReference(name string) bool {
	isExempt := name == commandsPage || name == knownFaultsPage || name == oldVersionsPage
	return isPage(name) && path.Dir(name) == "docs/reference" && !isExempt
}

func inManual(name string) bool {
	return name == "README.md" || isPage(name) && (path.Dir(name) == "docs" || path.Dir(name) == "docs/gateways")
}

// TestManualStatesThePresent refuses words that a user cannot look up: commits, names of tests, and
// releases without a name.
func TestManualStatesThePresent(t *testing.T) {
	for name, text := range readTree(t) {
		for _, words := range findHistory(name, text) {
			t.Errorf("%s has %s: name the version, or move the sentence to %s or docs/internals", name, words, upgradePage)
		}
	}
}

func TestFindHistory(t *testing.T) {
	for text, want := range map[string]int{
		"at cf5c48d, `bc2561e6` and " + strings.Repeat("a1", 20):                     3,
		"project 5be0c41f77a2, client-1a2b3c4d, 1a2b3c4d…, 1048576 bytes, defaced":   0,
		"`test/cli` TestReader. Tested with S3":                                      1,
		"an earlier\n  release. Older **releases**, the first release":               3,
		"a release\nwithout it, releases before this, an older version of lcfs":      3,
		"a mount of an earlier version":                                              1,
		"earlier versions of a file, later releases, a mount of 0.3 releases a lock": 0,
	} {
		for name, want := range map[string]int{"README.md": want, "docs/01-a.md": want, "docs/gateways/a.md": want,
			"docs/reference/a.md": want, upgradePage: 0, oldVersionsPage: 0, "docs/internals/a.md": 0} {
			if got := findHistory(name, text); len(got) != want {
				t.Errorf("%s %q: found %q, want %d", name, text, got, want)
			}
		}
	}
}

var (
	// commitHash leaves out the 12 digits of a project, and ids with a prefix or an ellipsis.
	commitHash     = regexp.MustCompile(`^([0-9a-f]{7,11}|[0-9a-f]{40})$`)
	wholeWord      = regexp.MustCompile(`[\w…-]+`)
	testName       = regexp.MustCompile(`\b(Test|Fuzz|Benchmark)[A-Z]\w*`)
	unnamedRelease = regexp.MustCompile(strings.ReplaceAll(`(?i)\b(OLD releases?|releases? (without|before|after)|`+
		`OLD versions? of lcfs|(mount|master|chunkserver|server|process)(e?s)? of (an? |the )?OLD versions?)\b`,
		"OLD", "(earlier|early|older|old|previous|prior|former|past|first)"))
)

// findHistory returns the words that a page may not have.
func findHistory(name, text string) (found []string) {
	if name == upgradePage || name == oldVersionsPage || !inManual(name) && path.Dir(name) != "docs/reference" {
		return nil
	}
	text = joinLines(strings.ReplaceAll(text, "*", ""))
	for _, word := range wholeWord.FindAllString(text, -1) {
		if commitHash.MatchString(word) && strings.ContainsAny(word, "abcdef") && strings.ContainsAny(word, "0123456789") {
			found = append(found, "the commit "+word)
		}
	}
	for _, word := range testName.FindAllString(text, -1) {
		found = append(found, "the test "+word)
	}
	for _, words := range unnamedRelease.FindAllString(text, -1) {
		found = append(found, fmt.Sprintf("%q", words))
	}
	return found
}
