package cli

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// CheckNewPassphrase refuses a passphrase from a terminal that its owner would not type again. One
// from a file or a pipe gets a warning, as scripts rely on it. of names the thing that it protects.
func CheckNewPassphrase(cmd *cobra.Command, passphrase, of string, isTyped bool) error {
	const good = 12 // characters
	if unseen := describeUnseenSpace(passphrase); unseen != "" && isTyped {
		return Fail("read the passphrase", errors.New("it "+unseen), "type it again, with plain spaces between the words")
	} else if unseen != "" {
		PrintWarning(cmd, "the passphrase %s, so its visible words will not open the %s; remove that, and run the "+
			"command again", unseen, of)
	}
	if utf8.RuneCountInString(passphrase) < good {
		PrintWarning(cmd, "the passphrase has fewer than %d characters, so a thief of the %s may guess it; "+
			"five random words are safe", good, of)
	}
	return nil
}

func describeUnseenSpace(passphrase string) string {
	const withoutWidth = "\u200b\u2060\ufeff"
	isOdd := func(r rune) bool { return (r != ' ' && unicode.IsSpace(r)) || strings.ContainsRune(withoutWidth, r) }
	switch {
	case strings.ContainsFunc(passphrase, isOdd):
		return "has a no-break space, a tab or another unusual space"
	case strings.TrimSpace(passphrase) != passphrase:
		return "begins or ends with a space"
	}
	return ""
}
