package main

import (
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

const widest = 100 // maximum columns of a help text

// groups arranges the commands in 'lcfs --help'. The group without a list takes all others.
var groups = []struct{ title, commands string }{
	{"Files:", "mount umount sync snapshot project log undo restore-files clean-up clone info top verify warm cache"},
	{"Files without a mount:", "join ls get put rm mv mkdir sftp"},
	{"Keys and access:", "key format volume"},
	{"Servers:", "cluster master chunkserver token csi"},
	{"Backups:", "offsite backup restore"},
	{"The cluster:", ""},
	{"This program:", "version"},
}

// arrangeHelp fits the help texts of all commands to the terminal, and groups the commands.
func arrangeHelp(root *cobra.Command) {
	columns := widest
	if n, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil && n > 0 {
		columns = min(max(n, 40), widest)
	}
	cobra.AddTemplateFuncs(map[string]any{"columns": func() int { return columns },
		"fill": func(text string) string { return wrapParagraphs(text, columns) }})
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages ", ".FlagUsagesWrapped columns "))
	root.SetHelpTemplate(strings.Replace(root.HelpTemplate(), "(or .Long .Short)", "(or .Long .Short) | fill", 1))
	for _, c := range root.Commands() {
		if c.Hidden {
			continue
		}
		for _, g := range groups {
			if c.GroupID == "" && g.commands == "" || strings.Contains(" "+g.commands+" ", " "+c.Name()+" ") {
				c.GroupID = g.title
			}
		}
	}
	for _, g := range groups {
		if slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return c.GroupID == g.title }) {
			root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		}
	}
	root.SetHelpCommandGroupID(groups[len(groups)-1].title)
	root.SetCompletionCommandGroupID(groups[len(groups)-1].title)
}

// wrapParagraphs rewraps each paragraph. Indented lines stay as they are.
func wrapParagraphs(text string, columns int) string {
	var out strings.Builder
	at := 0 // column
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if line == "" || line[0] == ' ' {
			if at > 0 {
				out.WriteByte('\n')
			}
			out.WriteString(line + "\n")
			at = 0
			continue
		}
		for word := range strings.FieldsSeq(line) {
			if at > 0 && at+1+len(word) > columns {
				out.WriteByte('\n')
				at = 0
			} else if at > 0 {
				out.WriteByte(' ')
				at++
			}
			out.WriteString(word)
			at += len(word)
		}
	}
	return out.String()
}
