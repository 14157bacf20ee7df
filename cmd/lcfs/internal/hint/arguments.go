package hint

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/units"
)

// credential matches a token or an invitation, also one that has lost its beginning.
var credential = regexp.MustCompile(`lcfs(invite)?\d-[^/]*$|[a-z2-7]{64}`)

// explainArguments adds to f the arguments that cmd got, and their right form.
func explainArguments(f *cli.Failure, cmd *cobra.Command, line []string) {
	args, name := cmd.Flags().Args(), cli.NameOf(cmd)
	f.Why += ", and got " + describeArguments(args)
	advice := suggestForArguments(cmd, line)
	surplus := false
	for n := range min(len(args), 3) {
		surplus = surplus || cmd.ValidateArgs(args[:n]) == nil
	}
	if !surplus {
		advice = cmp.Or(advice, suggestMissingValue(cmd, line))
	}
	switch example, _, _ := strings.Cut(strings.TrimSpace(cmd.Example), "\n"); {
	case advice != "":
		f.Remedy = advice
	case surplus && surplusAdvice[name] != "":
		f.Remedy = surplusAdvice[name]
	case surplus && cmd.Flag("mount") != nil && slices.ContainsFunc(args, isDir):
		f.Remedy = "write " + quoteUsage(cmd) + "; --mount PATH chooses among several volumes"
	case !surplus && missingAdvice[name] != "":
		f.Remedy = "for example: " + example + "; " + missingAdvice[name]
	case example != "":
		f.Remedy = "for example: " + example
	}
}

// exists may wait for a mount that hangs, so ask it last.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// describeArguments quotes the first arguments. It stops at a token, whose rest may follow.
func describeArguments(args []string) string {
	var shown []string
	for i, arg := range args {
		if credential.MatchString(arg) {
			shown = append(shown, "a token")
			break
		} else if i == 4 {
			shown = append(shown, "more")
			break
		}
		shown = append(shown, cli.QuoteAll([]string{arg})...)
	}
	return cmp.Or(strings.Join(shown, ", "), "none")
}

// explainMisreadArgument adds advice to the failure of a command that took a word for a path or a
// name, as in "mount list" and "status json".
func explainMisreadArgument(f *cli.Failure, cmd *cobra.Command, line []string) {
	args := cmd.Flags().Args()
	if len(args) != 1 || strings.ContainsAny(args[0], "/=") || !strings.Contains(f.What+f.Why, args[0]) {
		return
	}
	if advice := suggestForArguments(cmd, line); advice != "" && !exists(args[0]) {
		f.Remedy = strings.TrimPrefix(f.Remedy+"; "+advice, "; ")
	}
}

// suggestForArguments returns the remedy for an argument that should be an option, the value of a
// switch or part of a command, or "".
func suggestForArguments(cmd *cobra.Command, line []string) string {
	args := cmd.Flags().Args()
	switch {
	case len(args) == 0:
		return ""
	case slices.ContainsFunc(args, credential.MatchString) && cmd.Flag("join") != nil:
		return "write --join - and paste the token, or --join @FILE"
	}
	return cmp.Or(suggestJoinedValue(cmd, line), suggestJoinedWords(cmd, line), suggestForWord(cmd, args[0]),
		suggestDashes(cmd, args))
}

// suggestMissingValue returns the remedy for an option that has taken the path behind it, or "".
func suggestMissingValue(cmd *cobra.Command, line []string) string {
	n := len(line)
	if n < 2 || !strings.HasPrefix(line[n-2], "--") || !strings.HasPrefix(line[n-1], "/") {
		return ""
	}
	f := cmd.Flag(line[n-2][2:])
	switch {
	case f == nil || f.NoOptDefVal != "":
		return ""
	case f.Name == "join":
		return "write " + cli.QuoteCommand(cmd.CommandPath()+" --join -", line[n-1]) + ", and paste the invitation"
	}
	return "the path is the value of --" + f.Name + ", and the argument has to follow: " + quoteUsage(cmd)
}

// suggestJoinedWords returns the remedy for the value of an option that a space has split, or "".
func suggestJoinedWords(cmd *cobra.Command, line []string) string {
	for i := 2; i < len(line); i++ {
		name, long := strings.CutPrefix(line[i-2], "--")
		f, value, rest := cmd.Flag(name), line[i-1], line[i]
		if !long || f == nil || f.NoOptDefVal != "" || rest == "" || isOption(rest) || strings.ContainsAny(rest, "/=") {
			continue
		}
		_, isSize := units.ParseSize(value+rest, 1000)
		_, isTime := units.ParseDuration(value + rest[:1])
		switch {
		case isSize:
			return "write --" + name + " " + value + rest + ", without the space"
		case isTime && !strings.HasPrefix(rest, "mo"):
			return "write --" + name + " " + value + rest[:1]
		case hasWord("label since", name):
			return "put the value in quotes: --" + name + " " + cli.QuoteForShell(value+" "+rest)
		case hasWord("master roles", name):
			return "join the values with commas: --" + name + " " + strings.TrimSuffix(value, ",") + "," + rest
		}
	}
	return ""
}

// suggestJoinedValue returns the remedy for a switch with a separate value, or "".
func suggestJoinedValue(cmd *cobra.Command, line []string) string {
	for i := 1; i < len(line); i++ {
		name, long := strings.CutPrefix(line[i-1], "--")
		_, isSwitch := units.ParseSwitch(line[i])
		if f := cmd.Flag(name); long && f != nil && f.NoOptDefVal != "" && (isSwitch || line[i] == "own") {
			return "write --" + name + "=" + line[i]
		}
	}
	return ""
}

// suggestDashes returns the remedy for an option without its dashes, or "".
func suggestDashes(cmd *cobra.Command, args []string) string {
	for _, arg := range args {
		name := parseOptionName(arg)
		if name != arg || name == "ro" || name == "readonly" {
			name = findOption(cmd, name)
		}
		f := cmd.Flag(name)
		if f == nil || f.Hidden {
			continue
		}
		if _, value, ok := strings.Cut(arg, "="); ok && !credential.MatchString(value) {
			name += "=" + cli.QuoteForShell(value)
		}
		return "write --" + name + ", with two dashes"
	}
	return ""
}
