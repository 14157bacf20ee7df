package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"

	"golang.org/x/term"
)

// place is a directory to measure.
type place struct{ name, dir string }

type config struct {
	runs                int
	rows                *regexp.Regexp // groups
	cold, serverCommand string         // for the shell
	file                string
	versions            bool // the second place has the first one's twin, the third an earlier version

	line, logs string
	compress   string // the name of a place
	env        []string

	sharing       bool
	seconds       float64 // of a row with several mounts
	countsCommand string  // for the shell
}

func main() {
	var c config
	flag.IntVar(&c.runs, "runs", 5, "how often each row is run in each directory")
	rows := flag.String("rows", "", "only the groups that match this regular expression")
	flag.StringVar(&c.cold, "cold", dropCaches,
		"shell command that empties caches before cold reads; $1 is the NAME")
	flag.StringVar(&c.serverCommand, "server", "", "shell command that prints the process id of one of several servers of $1, if it has them")
	flag.StringVar(&c.file, "json", "", "write all figures to this file")
	flag.BoolVar(&c.versions, "versions", false,
		"the second DIR is another instance of the first one's filesystem, the third an earlier version: say which rows got slower")
	flag.StringVar(&c.line, "line", "", "measure behind this line, such as 20ms,100Mbit; each DIR is a program of lcfs, or moosefs")
	flag.StringVar(&c.logs, "logs", "", "with -line: keep the logs in this directory")
	flag.StringVar(&c.compress, "compress", "", "with -line: turn compression on for this NAME")
	flag.Func("env", "with -line: KEY=VALUE for the environment of servers and mounts",
		func(v string) error { c.env = append(c.env, v); return nil })
	flag.BoolVar(&c.sharing, "sharing", false, "measure the rows with several mounts; each DIR has them as 0/mnt to 4/mnt")
	flag.Float64Var(&c.seconds, "seconds", 2, "with -sharing: the time of a row")
	flag.StringVar(&c.countsCommand, "counts", "", "with -sharing: shell command that prints the counters of $1, a number and a name on each line")
	report := flag.Bool("report", false, "measure nothing: read the FILEs that -json wrote, and print their Markdown table")
	chart := flag.String("chart", "", "with -report: also draw the table as SVG, into this file")
	only := flag.String("only", "", "with -report: only the rows whose names match this regular expression")
	flag.Parse()
	if *report && flag.NArg() > 0 {
		exitOn(writeReport(os.Stdout, flag.Args(), *only, *chart))
		return
	}
	var places []place
	for _, arg := range flag.Args() {
		name, dir, ok := strings.Cut(arg, "=")
		if !ok {
			places = nil
			break
		}
		places = append(places, place{name, dir})
	}
	onlyChecksFlags := flag.NArg() == 0 && (c.line != "" || c.sharing)
	lacksPlaces := (len(places) == 0 && !onlyChecksFlags) || (c.versions && len(places) < 3)
	if lacksPlaces || *chart != "" || *only != "" {
		fmt.Fprintln(os.Stderr, "usage: bench [flags] NAME=DIR NAME=DIR…, three or more with -versions; or bench -report [-chart SVG] [-only REGEXP] FILE…; see bench -h")
		os.Exit(2)
	}
	var err error
	c.rows, err = regexp.Compile(*rows)
	exitOn(err)
	if c.runs < 1 {
		exitOn(fmt.Errorf("--runs %d measures nothing; give 1 or more", c.runs))
	}
	switch {
	case c.line != "":
		exitOn(c.measureBehindLine(places))
	case c.sharing:
		exitOn(c.measureSharing(places))
	default:
		exitOn(c.measure(places))
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (c config) measure(places []place) error {
	all := &results{}
	for _, g := range groups {
		if !c.rows.MatchString(g.name) {
			continue
		}
		if g.find != nil {
			if err := g.find(); err != nil {
				fmt.Fprintf(os.Stderr, "bench: no rows of %s: %v\n", g.name, err)
				continue
			}
		}
		for n := range c.runs {
			// in random order, so that no place always follows the same one
			for _, i := range rand.Perm(len(places)) {
				p := places[i]
				r := &run{place: p, config: c, all: all}
				if g.needs != nil && !g.needs(r) {
					continue
				}
				showProgress("\r%-20s run %d of %d %-10s", g.name, n+1, c.runs, p.name)
				if err := r.measureGroup(g); err != nil {
					return fmt.Errorf("%s in %s: %w", g.name, p.dir, err)
				}
			}
		}
	}
	showProgress("\r\033[K")
	return c.publishResults(all, places)
}

// publishResults prints the figures with their ratios, and writes the JSON file.
func (c config) publishResults(all *results, places []place) error {
	all.computeRatios(places)
	if c.versions {
		all.compareVersions(places)
	}
	if err := all.print(os.Stdout, places); err != nil || c.file == "" {
		return err
	}
	return all.write(c.file)
}

// showProgress tells a person at a terminal how far it is.
func showProgress(format string, args ...any) {
	if term.IsTerminal(int(os.Stderr.Fd())) {
		fmt.Fprintf(os.Stderr, format, args...)
	}
}
