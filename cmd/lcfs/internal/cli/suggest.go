package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NearestWord returns the word that the user probably meant, or "". Apart from case, that word
// differs by at most two changed, added or removed letters.
func NearestWord(word string, words []string) (best string) {
	least := 3
	for _, w := range words {
		if d := editDistance(strings.ToLower(strings.ReplaceAll(word, "_", "-")), w); d < least && d < len(w)/2+1 {
			best, least = w, d
		}
	}
	return best
}

// editDistance counts the letters that must be changed, added or removed to turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1) // distance from the processed part of a to each prefix of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		corner := row[0]
		row[0] = i + 1
		for j := range len(b) {
			changed := corner
			if a[i] != b[j] {
				changed++
			}
			corner = row[j+1]
			row[j+1] = min(changed, row[j]+1, corner+1)
		}
	}
	return row[len(b)]
}

// unknownCommandError returns the error for an unknown command, and suggests a similar one.
func unknownCommandError(cmd *cobra.Command, name string) error {
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	f := &Failure{What: "unknown command", Why: strings.TrimPrefix(cmd.CommandPath()+" "+name, "lcfs "),
		Remedy: "there is no command of that name, see '" + cmd.CommandPath() + " --help'", Status: ExitUsage}
	if meant := NearestWord(name, names); meant != "" {
		f.Remedy = "did you mean '" + cmd.CommandPath() + " " + meant + "'?"
	}
	return f
}

// ExplainBadFlag explains an error in a flag.
func ExplainBadFlag(cmd *cobra.Command, err error) error {
	var value *pflag.InvalidValueError
	var name *pflag.NotExistError
	if errors.As(err, &value) {
		return UsageError(cmd, "--%s cannot be %q: %s", value.GetFlag().Name, value.GetValue(),
			DescribeWantedValue(value.GetFlag(), err))
	} else if errors.As(err, &name) && len(name.GetSpecifiedName()) > 1 {
		why := "there is no option --" + name.GetSpecifiedName()
		if meant := NearestWord(name.GetSpecifiedName(), listFlagNames(cmd)); meant != "" {
			why += fmt.Sprintf(" (--%s?)", meant)
		}
		return UsageError(cmd, "%s", why)
	}
	return UsageError(cmd, "%v", err)
}

// DescribeWantedValue describes the values that a flag accepts. err is the error from parsing a
// value.
func DescribeWantedValue(f *pflag.Flag, err error) string {
	if want := map[string]string{"int": "want a number", "int64": "want a number", "bool": "want true or false",
		"duration": "want a time such as 30s, 10m or 12h"}[f.Value.Type()]; want != "" {
		return want
	}
	return InnermostError(err).Error()
}

func listFlagNames(cmd *cobra.Command) (names []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}
