package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// manualCommand writes the manual pages for the packages, from the same texts as --help.
func manualCommand() *cobra.Command {
	return &cobra.Command{Use: "manual DIR", Short: "Write manual pages to a directory", Hidden: true,
		Args: exactly(1, "a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			day := time.Now()
			if s, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
				day = time.Unix(s, 0) // the same tree gives the same pages
			}
			for name, text := range manual(cmd.Root(), day.UTC().Format(time.DateOnly)) {
				if err := os.WriteFile(filepath.Join(args[0], name), []byte(text), 0o644); err != nil {
					return fail("write "+name, withoutPath(err), "make the directory, or choose another")
				}
			}
			return nil
		}}
}

// manual returns a page for the program and one for each of its commands, by file name.
func manual(root *cobra.Command, day string) map[string]string {
	pages := map[string]string{}
	write := func(cmd *cobra.Command, more func(*page)) {
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
		p := &page{}
		p.line(".TH %s 1 %s %s", quoted(strings.ToUpper(name)), day, quoted("lcfs "+buildVersion()))
		p.line(".SH NAME\n%s \\- %s", escape(name), escape(strings.ToLower(cmd.Short[:1])+cmd.Short[1:]))
		p.line(".SH SYNOPSIS")
		p.synopsis(cmd)
		p.line(".SH DESCRIPTION")
		p.text(cmp.Or(cmd.Long, cmd.Short+"."))
		more(p)
		pages[name+".1"] = p.String()
	}
	write(root, func(p *page) { p.overview(root) })
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			write(cmd, func(p *page) { p.command(cmd) })
		}
	}
	return pages
}

// page is text for man(7).
type page struct{ strings.Builder }

func (p *page) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// overview writes the sections of lcfs(1) that follow the description.
func (p *page) overview(root *cobra.Command) {
	p.line(".SH COMMANDS")
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			p.line(".TP\n.BR lcfs\\-%s (1)\n%s", escape(cmd.Name()), escape(cmd.Short))
		}
	}
	p.line(".SH OPTIONS")
	p.options(root.PersistentFlags())
	p.line(".SH FILES")
	for _, file := range [][2]string{
		{"/etc/lcfs/lcfs.toml", "settings of the machine"},
		{"/etc/lcfs/keys/", "keys of the volumes, without which nobody can read them"},
		{"/var/lib/lcfs/", "data of servers on this machine"},
		{"/var/log/lcfs/", "logs of mounts"},
	} {
		p.line(".TP\n.I %s\n%s", escape(file[0]), escape(file[1]))
	}
	p.line(".SH EXIT STATUS\n0 if all went well, 2 for wrong arguments, 1 for everything else that fails.\n" +
		".BR lcfs\\-status (1),\n.BR lcfs\\-verify (1)\nand\n.BR lcfs\\-scrub (1)\n" +
		"end with 3 or 4 if they find a problem.")
}

// command writes the sections of a command's page that follow the description.
func (p *page) command(cmd *cobra.Command) {
	if cmd.HasAvailableLocalFlags() {
		p.line(".SH OPTIONS")
		p.options(cmd.LocalNonPersistentFlags())
	}
	if cmd.Example != "" {
		p.line(".SH EXAMPLES")
		p.example(cmd.Example)
	}
	if cmd.HasAvailableSubCommands() {
		p.line(".SH COMMANDS")
	}
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		p.line(".SS %s", quoted(strings.TrimSuffix(sub.UseLine(), " [flags]")))
		p.text(cmp.Or(sub.Long, sub.Short+"."))
		p.options(sub.LocalNonPersistentFlags())
		if sub.Example != "" {
			p.line(".PP\nFor example:\n.PP")
			p.example(sub.Example)
		}
	}
	p.line(".SH SEE ALSO\n.BR lcfs (1)")
}

func (p *page) synopsis(cmd *cobra.Command) {
	p.line(".B %s", escape(strings.Replace(cmd.UseLine(), " [flags]", " [OPTION]...", 1)))
	if cmd.HasAvailableSubCommands() {
		p.line(".br\n.B %s COMMAND", escape(cmd.CommandPath()))
	}
}

// text prints paragraphs; lines that begin with spaces are examples.
func (p *page) text(text string) {
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
		if i > 0 {
			p.line(".PP")
		}
		if strings.HasPrefix(paragraph, "  ") {
			p.example(paragraph)
		} else {
			p.line("%s", escape(paragraph))
		}
	}
}

func (p *page) example(text string) {
	p.line(".RS 4\n.EX")
	for line := range strings.Lines(text) {
		p.line("%s", escape(strings.TrimSpace(line)))
	}
	p.line(".EE\n.RE")
}

func (p *page) options(flags *pflag.FlagSet) {
	// the pages show root's defaults, even if another user builds the package
	rootsOwn := strings.NewReplacer(defaultDataDir(), "/var/lib/lcfs", configDir(), "/etc/lcfs")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, usage := pflag.UnquoteUsage(f) // value is the flag's type, empty for a switch
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if value != "" {
			name += " " + cmp.Or(map[string]string{"int": "N", "duration": "TIME"}[value], "VALUE")
		}
		if d := strings.Trim(f.DefValue, "[]"); value != "" && d != "" && d != "0" {
			usage += " (default " + rootsOwn.Replace(d) + ")"
		}
		p.line(".TP\n.B %s\n%s", escape(name), escape(usage))
	})
}

// special escapes the characters that roff would interpret or typeset differently.
var special = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`,
	"\n.", "\n\\&.")

// escape returns roff input that displays text literally.
func escape(text string) string {
	var b strings.Builder
	for _, r := range special.Replace("\n" + text)[1:] {
		if r < utf8.RuneSelf {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, `\[u%04X]`, r)
		}
	}
	return b.String()
}

// quoted returns s as one argument of a macro.
func quoted(s string) string { return `"` + strings.ReplaceAll(escape(s), `"`, `\(dq`) + `"` }
