package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NearestWord returns the word that the user probably meant, or "". Apart from case, that word
// differs by at most two changed, added, removed or swapped letters.
func NearestWord(word string, words []string) (best string) {
	word, least := strings.ToLower(strings.ReplaceAll(word, "_", "-")), 3
	for _, w := range words {
		if d := EditDistance(word, strings.ToLower(w)); d < least && d < len(w)/2+1 {
			best, least = w, d
		}
	}
	return best
}

// EditDistance counts the steps that turn a into b. A step changes, adds or removes a letter, or
// swaps two neighbours.
func EditDistance(a, b string) int {
	// Each row has the distances from a prefix of a to all prefixes of b.
	older, old, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		older, old, row = old, row, older
		row[0] = i + 1
		for j := range len(b) {
			changed := old[j]
			if a[i] != b[j] {
				changed++
			}
			row[j+1] = min(changed, row[j]+1, old[j+1]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], older[j-1]+1)
			}
		}
	}
	return row[len(b)]
}

// SuggestName returns the remedy for an unknown name: the nearest of the names, or the last ten.
func SuggestName(name string, names []string) string {
	if meant := NearestWord(name, names); meant != "" {
		return "did you mean " + QuoteForShell(meant) + "?"
	}
	const most = 10
	shown := slices.Clone(names[max(0, len(names)-most):])
	for i := range shown {
		shown[i] = QuoteForShell(shown[i])
	}
	switch {
	case len(names) == 0:
		return "there are none"
	case len(names) == 1:
		return "there is only " + shown[0]
	case len(names) > most:
		return "there are " + strings.Join(shown, ", ") + " and more"
	}
	return "there are " + strings.Join(shown, ", ")
}

// ExplainBadFlag explains an error in a flag. The result wraps err.
func ExplainBadFlag(cmd *cobra.Command, err error) error {
	var value *pflag.InvalidValueError
	var missing *pflag.ValueRequiredError
	var name *pflag.NotExistError
	switch {
	case errors.As(err, &value):
		return wrapUsageError(cmd, err, "--%s cannot be %q: %s", value.GetFlag().Name, value.GetValue(),
			DescribeWantedValue(value.GetFlag(), err))
	case errors.As(err, &missing):
		_, usage := pflag.UnquoteUsage(missing.GetFlag())
		return wrapUsageError(cmd, err, "--%s needs a value (%s)", missing.GetFlag().Name, usage)
	case !errors.As(err, &name):
		return wrapUsageError(cmd, err, "%v", err)
	case name.GetSpecifiedShortnames() != "":
		return wrapUsageError(cmd, err, "there is no option -%s", name.GetSpecifiedName())
	}
	return wrapUsageError(cmd, err, "there is no option --%s", name.GetSpecifiedName())
}

// DescribeWantedValue describes the values that a flag accepts. err is the error from parsing a
// value.
func DescribeWantedValue(f *pflag.Flag, err error) string {
	if want := map[string]string{"int": "want a number", "int64": "want a number", "bool": "want true or false",
		"uint32": "want a number", "duration": "want a time such as 30s, 10m or 12h"}[f.Value.Type()]; want != "" {
		return want
	}
	return InnermostError(err).Error()
}
