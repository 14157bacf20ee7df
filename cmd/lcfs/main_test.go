package main

import (
	"io"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/cli"
)

func TestUnknownCommand(t *testing.T) {
	const none = "; there is no command of that name, see "
	for line, want := range map[string]string{
		"nonesuch --quota 1G":   "unknown command: nonesuch" + none + "'lcfs --help'",
		"-v nonesuch -q --help": "unknown command: nonesuch" + none + "'lcfs --help'",
		"key export --to paper": "unknown command: key export" + none + "'lcfs key --help'",
		"statsu --json":         "unknown command: statsu; did you mean 'lcfs status'?",
		"--quota":               "command line: there is no option --quota; see 'lcfs --help'",
	} {
		cmd := newRootCommand()
		cmd.SetArgs(strings.Fields(line))
		cmd.SetOut(io.Discard)
		var said strings.Builder
		if status := cli.Report(&said, cmd.Execute()); status != cli.ExitUsage || said.String() != "lcfs: "+want+"\n" {
			t.Errorf("lcfs %s ends with %d and %q", line, status, said.String())
		}
	}
}
