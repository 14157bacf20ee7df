package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestUnseenSpaces(t *testing.T) {
	for passphrase, isOdd := range map[string]bool{"grünes horse battery": false, "green horse battery ": true,
		" green horse battery": true, "green\u00a0horse battery": true, "green\u202fhorse battery": true,
		"green horse battery\u200b": true} {
		cmd, said := &cobra.Command{}, &strings.Builder{}
		cmd.SetErr(said)
		if err := CheckNewPassphrase(cmd, passphrase, "key", true); (err != nil) != isOdd {
			t.Errorf("at a terminal, %+q gives %v", passphrase, err)
		}
		if err := CheckNewPassphrase(cmd, passphrase, "key", false); err != nil || (said.Len() > 0) != isOdd {
			t.Errorf("from a file, %+q gives %v and %q", passphrase, err, said)
		}
	}
}
