package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// label has the name of a place in scripts/places.sh, and its title in the table and the chart.
type label struct{ place, title string }

// The set-ups of lcfs and their peers, in the order of their columns. A report leaves out all other
// places, such as earlier versions.
var (
	setupLabels = []label{{"alone", "alone"}, {"lcfs", "cluster"}}
	peerLabels  = []label{{"gocryptfs", "gocryptfs"}, {"local", "disk"}, {"moosefs", "MooseFS"},
		{"glusterfs", "GlusterFS"}, nullLabel}
	nullLabel = label{"nullfs", "null"}
)

// report has the rates of several records side by side.
type report struct {
	rows   []string // names, in the order of their first measurement
	setups []*setup
}

// setup is one set-up of lcfs beside its peers, from one record.
type setup struct {
	label
	peers  []label
	rows   map[string]*figures
	method string
}

// writeReport prints the Markdown table of the records in files, for the rows that match only. It
// also draws the table into the file chart, unless chart is "".
func writeReport(to io.Writer, files []string, only, chart string) error {
	wanted, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	r := &report{}
	for _, file := range files {
		records, err := readRecords(file)
		if err != nil {
			return err
		}
		for _, record := range records {
			r.add(record, wanted)
		}
	}
	if len(r.rows) == 0 {
		return fmt.Errorf("report on %s: no row of alone or lcfs matches %q; name other rows or files",
			strings.Join(files, ", "), only)
	}
	if chart != "" {
		if err := os.WriteFile(chart, []byte(r.drawChart()), 0o644); err != nil {
			return err
		}
	}
	_, err = io.WriteString(to, r.formatMarkdown())
	return err
}

// add adds the wanted rows of a record.
func (r *report) add(record *record, wanted *regexp.Regexp) {
	for _, l := range setupLabels {
		s, runs := &setup{label: l, rows: map[string]*figures{}}, 0
		for _, f := range record.Rates {
			if f == nil || len(f.Runs[l.place]) == 0 || !wanted.MatchString(f.Row) {
				continue
			}
			s.rows[f.Row], runs = f, len(f.Runs[l.place])
			if !slices.Contains(r.rows, f.Row) {
				r.rows = append(r.rows, f.Row)
			}
		}
		if runs == 0 {
			continue
		}
		for _, peer := range peerLabels {
			if slices.ContainsFunc(r.rows, func(row string) bool { _, ok := s.ratioToPeer(row, peer); return ok }) {
				s.peers = append(s.peers, peer)
			}
		}
		s.method = record.describeMethod(runs)
		r.setups = append(r.setups, s)
	}
}

// ratioToPeer returns how many times as good as a peer the set-up is in a row, if both were
// measured.
func (s *setup) ratioToPeer(row string, peer label) (r ratio, ok bool) {
	if f := s.rows[row]; f != nil {
		r = f.Ratios[peer.place]
	}
	return r, r.Median > 0
}

// formatMedian returns the set-up's median in a row with its unit, or "" if the row was not
// measured.
func (s *setup) formatMedian(row string) string {
	f := s.rows[row]
	if f == nil {
		return ""
	}
	unit, _, _ := strings.Cut(f.Unit, ",") // without ", less is better"
	switch unit {
	case "op/s", "files/s", "names/s":
		unit = "/s"
	case "a minute":
		unit = "/min"
	default:
		unit = " " + unit
	}
	v := median(f.Runs[s.place])
	number := fmt.Sprintf("%.*f", significantDecimals(v), v)
	for i := len(number) - 3; i > 0 && significantDecimals(v) == 0; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number + unit
}

// describeMethod says how a record was measured, as far as the record knows.
func (r *record) describeMethod(runs int) string {
	text := fmt.Sprintf("Medians of %d alternating runs", runs)
	if runs == 1 {
		text = "One run"
	}
	m := r.Machine
	build := "at " + cmp.Or(r.Commit, "an unknown commit")
	if r.Release != "" {
		build = "of lcfs " + r.Release
	}
	text += fmt.Sprintf(" %s on %s; %d cores", build, r.Time.Format(time.DateOnly), r.CPUs)
	if m.Processor != "" {
		text += " of " + m.Processor
	}
	if m.Virtual {
		text += ", virtual machine"
	}
	if m.Memory > 0 {
		text += fmt.Sprintf(", %.1f GiB of memory", float64(m.Memory)/(1<<30))
	}
	if m.Kernel != "" {
		text += ", Linux " + m.Kernel
	}
	if m.Filesystem != "" {
		text += ", data on " + m.Filesystem
	}
	return text + "."
}

// describeMethods returns one sentence if all set-ups were measured alike, and otherwise one for
// each.
func (r *report) describeMethods() (lines []string) {
	if !slices.ContainsFunc(r.setups, func(s *setup) bool { return s.method != r.setups[0].method }) {
		return []string{r.setups[0].method}
	}
	for _, s := range r.setups {
		lines = append(lines, s.title+": "+s.method)
	}
	return lines
}

// formatMarkdown returns the table, followed by the method.
func (r *report) formatMarkdown() string {
	var out strings.Builder
	line := func(cells []string) {
		for _, cell := range cells {
			out.WriteString(strings.TrimRight("| "+strings.ReplaceAll(cell, "|", `\|`), " ") + " ")
		}
		out.WriteString("|\n")
	}
	titles := []string{""}
	for _, s := range r.setups {
		titles = append(titles, s.title)
		for _, peer := range s.peers {
			titles = append(titles, peer.title)
		}
	}
	line(titles)
	line(slices.Repeat([]string{"---"}, len(titles)))
	for _, row := range r.rows {
		cells := []string{row}
		for _, s := range r.setups {
			cells = append(cells, cmp.Or(s.formatMedian(row), "–"))
			for _, peer := range s.peers {
				if ratio, ok := s.ratioToPeer(row, peer); ok {
					cells = append(cells, ratio.String())
				} else {
					cells = append(cells, "–")
				}
			}
		}
		line(cells)
	}
	return out.String() + "\n" + strings.Join(r.describeMethods(), "\n\n") + "\n"
}
