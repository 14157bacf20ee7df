package hint

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
)

// explainUnknownOption adds to f the option, the argument or the command that was meant.
func explainUnknownOption(f *cli.Failure, cmd *cobra.Command, line []string, err *pflag.NotExistError) {
	name := err.GetSpecifiedName()
	at := slices.IndexFunc(line, func(arg string) bool {
		if letters := err.GetSpecifiedShortnames(); letters != "" {
			return isOption(arg) && arg[1] != '-' && strings.HasSuffix(arg, letters)
		}
		return isOption(arg) && parseOptionName(arg) == name
	})
	if at < 0 {
		return
	}
	if typed, _, _ := strings.Cut(line[at], "="); len(typed) > 3 { // a word, not a few letters
		name, f.Why = parseOptionName(typed), "there is no option "+typed
	}
	if remedy := cmp.Or(suggestTwoDashes(cmd, line[at:at+1]), findOptionAdvice(cli.NameOf(cmd), name)); remedy != "" {
		f.Remedy = remedy
		return
	}
	meant, keys := findOption(cmd, name), settings.KeysOf[cli.NameOf(cmd)]
	switch {
	case cmd.HasSubCommands() && meant == "":
		f.Remedy = cmp.Or(suggestForGroup(cmd, line, at), f.Remedy)
	case keys != nil && (meant == "" || name == "dir"):
		f.Remedy = cmp.Or(findOptionAdvice("", name), settings.RewriteAsAssignment(cmd, line[at:], keys))
	case standsForArgument(cmd, name, meant, line[at:]):
		f.Remedy = "give the value as an argument: " + quoteUsage(cmd)
	case meant != "":
		f.Why += " (--" + meant + "?)"
	default:
		f.Remedy = cmp.Or(findOptionAdvice("", name), suggestForWord(cmd, name), describeOptions(cmd, name))
	}
}

func parseOptionName(arg string) string {
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-–—"), "=")
	return name
}

// suggestTwoDashes returns the remedy for a long option with one dash, or "".
func suggestTwoDashes(cmd *cobra.Command, line []string) string {
	for _, arg := range line {
		if name := parseOptionName(arg); isOption(arg) && arg[1] != '-' && cmd.Flag(name) != nil {
			return "write --" + name + ", with two dashes"
		}
	}
	return ""
}

// suggestForList returns the remedy for a misspelt name in the list of mount's -o, or "".
func suggestForList(cmd *cobra.Command, err *pflag.InvalidValueError) string {
	if err.GetFlag().Name != "options" {
		return ""
	}
	for option := range strings.SplitSeq(err.GetValue(), ",") {
		name := parseOptionName(option)
		// the command has failed already, so trying an option does no harm
		if meant := findOption(cmd, name); meant != "" && meant != name && settings.IsSetting(cmd, meant) &&
			err.GetFlag().Value.Set(option) != nil {
			return "did you mean " + meant + "?"
		}
	}
	return ""
}

func findOptionAdvice(command, name string) string {
	isNear := func(word string) bool { return cli.EditDistance(name, word) == 1 }
	for _, row := range optionAdvice {
		if slices.Contains(strings.Split(row.commands, ","), command) && (hasWord(row.names, name) ||
			command != "" && len(name) > 4 && slices.ContainsFunc(strings.Fields(row.names), isNear)) {
			return row.advice
		}
	}
	return ""
}

// findOption returns the option of cmd that a name probably means, or "".
func findOption(cmd *cobra.Command, name string) string {
	all := listOptions(cmd.Flags())
	if len(name) > 1 {
		name = strings.ToLower(strings.ReplaceAll(name, "_", "-"))
	}
	if slices.Contains(all, name) {
		return name
	}
	for _, row := range optionSynonyms {
		if slices.Contains(all, row.option) && hasWord(row.names, name) {
			return row.option
		}
	}
	if rest, negated := strings.CutPrefix(name, "no-"); negated && offValues[rest] != "" && slices.Contains(all, rest) {
		return rest + "=" + offValues[rest]
	}
	best, most := "", 0
	for _, option := range all {
		rating := rateSpelling(name, option)
		if strings.HasPrefix(name, option+"-") {
			rating = twoErrors
		}
		if rating > most {
			best, most = option, rating
		}
	}
	return best
}

func listOptions(flags *pflag.FlagSet) (names []string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}

// suggestForGroup returns the remedy for the option line[at], which stands before a command or in
// its place.
func suggestForGroup(group *cobra.Command, line []string, at int) string {
	root, name := group.Root(), parseOptionName(line[at])
	option, _, _ := strings.Cut(line[at], "=")
	words := slices.DeleteFunc(slices.Clone(line), isOption)
	if cmd, _, _ := root.Find(words); cmd != group && !cmd.HasSubCommands() {
		if meant := findOption(cmd, name); meant != "" {
			option = "--" + meant
		} else if len(name) != 1 || cmd.Flags().ShorthandLookup(name) == nil {
			return describeOptions(cmd, name)
		}
		return "options stand behind the command: " + cli.QuoteCommand(cmd.CommandPath(), option)
	}
	for _, cmd := range listCommands(group) {
		if group != root && name != "json" && name != "mount" && cmd.Flags().Lookup(name) != nil {
			return "a command is missing, as in " + cli.QuoteCommand(cmd.CommandPath(), option)
		}
	}
	name = cmp.Or(map[string]string{"V": "version", "s": "status", "l": "list", "u": "umount"}[name], name)
	return suggestCommand(root, slices.Concat(listPathWords(group), []string{name}, line[at+1:]))
}

// standsForArgument reports whether the option at the start of rest has a value that cmd takes as
// an argument. meant is the option that the name may mean, too.
func standsForArgument(cmd *cobra.Command, name, meant string, rest []string) bool {
	if cmd.Use == cmd.Name() || !hasWord(argumentNames, name) {
		return false
	}
	_, value, joined := strings.Cut(rest[0], "=")
	if !joined && len(rest) > 1 && !isOption(rest[1]) {
		value, rest = rest[1], rest[1:]
	}
	hasOthers := len(cmd.Flags().Args()) > 0 || len(rest) > 1 && !isOption(rest[1])
	return value != "" && value != "json" && (meant == "" || !hasOthers && !hasWord("master force yes", meant))
}

func quoteUsage(cmd *cobra.Command) string {
	return "'" + strings.TrimSuffix(cmd.UseLine(), " [flags]") + "'"
}

// describeOptions lists the options of cmd, and names the few commands that have the option name.
func describeOptions(cmd *cobra.Command, name string) string {
	own := slices.DeleteFunc(listOptions(cmd.LocalNonPersistentFlags()), func(o string) bool { return o == "help" })
	text := "leave it out: " + quoteUsage(cmd) + " has no options"
	if len(own) > 0 {
		text = "leave it out, or choose another: " + quoteUsage(cmd) + " has --" + strings.Join(own, ", --")
	}
	var others []string
	for _, c := range listCommands(cmd.Root()) {
		if name != "all" && slices.Contains(listOptions(c.Flags()), name) {
			others = append(others, "'"+c.CommandPath()+"'")
		}
	}
	if len(others) > 0 && len(others) <= 4 {
		text += "; --" + name + " belongs to " + strings.Join(others, " and ")
	}
	return text
}
