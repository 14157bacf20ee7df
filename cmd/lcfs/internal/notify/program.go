package notify

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	// shellToken matches an operator between commands, or a word with its quotes and redirections.
	shellToken = regexp.MustCompile(`^[ \t]*(&&|[|;\n]|` +
		`(?:[<>]&|\\(?s:.)|'[^']*'|"(?:\\(?s:.)|[^"\\])*"|[^\s|;&'"\\()#` + "`" + `])+)`)
	plainWord  = regexp.MustCompile(`^[\w./+-]+$`)
	assignment = regexp.MustCompile(`^\w+=`)
)

var (
	separators = []string{"&&", "|", ";", "\n"}
	// plainBuiltins need no file, and do not change which programs the shell finds.
	plainBuiltins = strings.Fields("echo false kill printf pwd test true")
	// shellWords are the other words that dash, bash or busybox take as their own.
	shellWords = strings.Fields(". alias bg break builtin case cd chdir command continue coproc declare eval exec exit " +
		"export fc fg for function getopts hash if jobs let local mapfile pushd read readarray readonly return select " +
		"set shift shopt source time times trap type typeset ulimit umask unalias unset until wait while")
)

// FindMissingProgram returns a program that the command would run, and that this process cannot
// find or may not execute. It returns "" if it knows none. The name is a part of the secret command.
func (s *Settings) FindMissingProgram() string {
	for _, name := range listPrograms(s.Command) {
		path := name
		if strings.Contains(name, "/") {
			path = filepath.Join("/", name) // the command runs there
		} else if os.Getenv("PATH") == "" { // the shell has a default of its own
			continue
		}
		if _, err := exec.LookPath(path); err != nil && !errors.Is(err, exec.ErrDot) {
			return name
		}
	}
	return ""
}

// listPrograms returns the programs of a shell command, and runs nothing. It stops at the first
// part whose meaning it does not know, so each name in its result is one that the shell looks up.
func listPrograms(command string) (names []string) {
	if strings.Contains(command, "||") { // another program may stand in for a missing one
		return nil
	}
	if strings.Contains(command, ">|") { // a redirection that looks like a pipe
		return nil
	}
	for isFirst := true; ; {
		match := shellToken.FindStringSubmatch(command)
		if match == nil {
			return names
		}
		word := match[1]
		command = command[len(match[0]):]
		isFunction := strings.HasPrefix(strings.TrimSpace(command), "(")
		hidesCommands := strings.Contains(word, "<<") || strings.Contains(word, "$(") || strings.Contains(word, "`")
		switch {
		case slices.Contains(separators, word):
			isFirst = true
		case hidesCommands || isFunction:
			return names
		case !isFirst:
		case assignment.MatchString(word) && !strings.HasPrefix(word, "PATH="):
		case !plainWord.MatchString(word) || slices.Contains(shellWords, word):
			return names
		default:
			isFirst = false
			if !slices.Contains(plainBuiltins, word) {
				names = append(names, word)
			}
		}
	}
}
