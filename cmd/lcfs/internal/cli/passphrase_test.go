package cli

import (
	"slices"
	"strings"
	"testing"
)

func TestPassphraseFromStdin(t *testing.T) {
	defer func(real *passphraseReader) { stdin = real }(stdin)
	const words = "a \u00fc"
	for _, c := range []struct {
		file, old string // old: what 0.4 has read
		isText    bool
		isTyped   bool // the typed words open the copy of 0.4, too
	}{
		{words + "\r\nsecond\n", words, true, true},
		{"\uFEFF" + words + "\r\n", "\uFEFF" + words, true, true},
		{"\xff\xfea\x00 \x00\xfc\x00\r\x00\n\x00", "\xff\xfea\x00 \x00\xfc\x00\r\x00", true, true},
		{"\xff\xfea\x00 \x00\xfc\x00", "\xff\xfea\x00 \x00\xfc\x00", true, true},
		{"\xfe\xff\x00a\x00 \x00\xfc\x00\n", "\xfe\xff\x00a\x00 \x00\xfc\x00", true, false},
		{"a\x00 \x00\xfc\x00\n\x00", "a\x00 \x00\xfc\x00", false, false},
		{"a \xfc\n", "a \xfc", false, false},
	} {
		stdin = newPassphraseReader(strings.NewReader(c.file))
		if got, err := stdin.readLine(true); (err == nil) != c.isText || c.isText && got != words {
			t.Errorf("%q gives the new passphrase %q, %v", c.file, got, err)
		}
		stdin = newPassphraseReader(strings.NewReader(c.file))
		if got, err := stdin.readLine(false); err != nil || !slices.Contains(ListOldReadings(got), c.old) {
			t.Errorf("%q does not open its copy of 0.4: %v", c.file, err)
		}
		stdin = newPassphraseReader(strings.NewReader(""))
		if c.isTyped && !slices.Contains(ListOldReadings(words), c.old) {
			t.Errorf("the typed words do not open the copy that 0.4 has made with %q", c.file)
		}
	}
}
