package keys

import (
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestHandledRecovery reads copies that mail programs and editors have handled.
func TestHandledRecovery(t *testing.T) {
	id, _ := newVolume(t)
	text, err := newRecoveryText(id, "pass", 2)
	if err != nil {
		t.Fatal(err)
	}
	lineEnds := func(end string) string { return strings.ReplaceAll(text, "\n", end) }
	for name, handled := range map[string]string{
		"spaces":      lineEnds(" \t\n  "),
		"Windows":     "\ufeff" + lineEnds("\r\n"),
		"UTF-16":      "\xff\xfe" + strings.Join(strings.Split(lineEnds("\r\n"), ""), "\x00") + "\x00",
		"quoted":      "On Monday you wrote:\n> > " + lineEnds("\n> > ") + "\nThanks",
		"one line":    lineEnds(" "),
		"blank lines": lineEnds("\n\n"),
		"typeset":     strings.NewReplacer("-----", "——–", " ", "\u00a0").Replace(text),
		"long mail":   strings.Repeat("text\n", 20000) + text + text,
	} {
		if got, err := Restore(handled, "pass"); err != nil || got.text() != id.text() {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err = Restore(text[:len(text)/2], "pass")
	wantKind(t, "half a copy", err, lcfs.Invalid)
	lines := strings.Split(text, "\n")
	lines[5], lines[6] = lines[6], lines[5]
	_, err = Restore(strings.Join(lines, "\n"), "pass")
	wantKind(t, "lines out of order", err, lcfs.Unauthenticated)
}
