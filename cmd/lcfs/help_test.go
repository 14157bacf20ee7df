package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestHelp reads the help of every command: no line is too long, and its examples can be typed.
func TestHelp(t *testing.T) {
	var all func(c *cobra.Command)
	all = func(c *cobra.Command) {
		var help bytes.Buffer
		c.SetOut(&help)
		if err := c.Help(); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(help.String()) {
			if len([]rune(strings.TrimSpace(line))) > widest && !strings.Contains(c.Example, strings.TrimSpace(line)) {
				t.Errorf("%s: %s", c.CommandPath(), line)
			}
		}
		if !c.HasSubCommands() && c.Example == "" && c.IsAvailableCommand() {
			t.Errorf("%s has no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			tryExample(t, strings.TrimSpace(line))
		}
		for _, below := range c.Commands() {
			if below.Name() != "completion" && below.Name() != "help" {
				all(below)
			}
		}
	}
	all(newRootCommand())
}

func tryExample(t *testing.T, line string) {
	t.Helper()
	line, _, _ = strings.Cut(line, " | ")
	line, _, _ = strings.Cut(line, " > ")
	words := strings.Fields(line)
	if len(words) == 0 || words[0] != "lcfs" {
		return
	}
	c, args, err := newRootCommand().Find(words[1:])
	if err == nil {
		err = c.ParseFlags(args)
	}
	if err == nil && c.Args != nil {
		err = c.Args(c, c.Flags().Args())
	}
	if err != nil {
		t.Errorf("%s: %v", line, err)
	}
}
