package keys

import (
	"strings"
	"testing"

	"filippo.io/age"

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

// TestFormsOfPassphrase also opens the copies of 0.4, which has used the form that it got.
func TestFormsOfPassphrase(t *testing.T) {
	id, _ := newVolume(t)
	forms := []string{"gr\u00fcn \u00e9t\u00e9", "gru\u0308n e\u0301te\u0301", "gru\u0308n \u00e9t\u00e9"}
	for i, saved := range forms {
		r, _ := age.NewScryptRecipient(saved) // it is not empty
		r.SetWorkFactor(2)
		old, _ := encryptAgeFile(r, []byte(id.text())) // a failure shows below
		present, _ := encryptIdentity(id, saved, 2)
		for _, typed := range forms {
			if _, err := decryptIdentity(present, typed); err != nil {
				t.Errorf("%+q does not open the copy of %+q: %v", typed, saved, err)
			}
			if _, err := decryptIdentity(old, typed); err != nil && (i < 2 || typed == saved) {
				t.Errorf("%+q does not open the old copy of %+q: %v", typed, saved, err)
			}
		}
	}
}
