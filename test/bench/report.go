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

// report has the rates of several records side by side. Each line has its own report.
type report struct {
	line   string   // "" = loopback
	rows   []string // names, in the order of their first measurement
	setups []*setup
}

// setup is one set-up of lcfs beside its peers, from one record.
type setup struct {
	label
	peers  []label
	rows   map[string]*figures
	method string
	// behind a line
	roundTrips, bytes []*figures
}

// writeReport prints the Markdown table of the records in files, for the rows that match only. It
// also draws the table into the file chart, unless chart is "".
func writeReport(to io.Writer, files []string, only, chart string) error {
	wanted, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	var reports []*report
	for _, file := range files {
		records, err := readRecords(file)
		if err != nil {
			return err
		}
		for _, record := range records {
			i := slices.IndexFunc(reports, func(r *report) bool { return r.line == record.Line })
			if i < 0 {
				i, reports = len(reports), append(reports, &report{line: record.Line})
			}
			reports[i].add(record, wanted)
		}
	}
	reports = slices.DeleteFunc(reports, func(r *report) bool { return len(r.rows) == 0 })
	if len(reports) == 0 {
		return fmt.Errorf("report on %s: no row of alone or lcfs matches %q; name other rows or files",
			strings.Join(files, ", "), only)
	}
	if chart != "" {
		if err := os.WriteFile(chart, []byte(drawChart(reports)), 0o644); err != nil {
			return err
		}
	}
	var tables []string
	for _, r := range reports {
		tables = append(tables, r.formatMarkdown())
	}
	_, err = io.WriteString(to, strings.Join(tables, "\n"))
	return err
}

// add adds the wanted rows of a record. A row behind a line also matches as "line: ROW".
func (r *report) add(record *record, wanted *regexp.Regexp) {
	for _, l := range setupLabels {
		s, runs := &setup{label: l, rows: map[string]*figures{}}, 0
		s.roundTrips, s.bytes = record.RoundTrips, record.Bytes
		for _, f := range record.Rates {
			if f == nil || len(f.Runs[l.place]) == 0 {
				continue
			}
			if !wanted.MatchString(f.Row) && (r.line == "" || !wanted.MatchString("line: "+f.Row)) {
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

// formatMedian returns a place's median in a row with its unit, or "" if it was not measured.
func (f *figures) formatMedian(place string) string {
	if f == nil || len(f.Runs[place]) == 0 {
		return ""
	}
	unit, _, _ := strings.Cut(f.Unit, ",") // without ", less is better"
	v := median(f.Runs[place])
	decimals := significantDecimals(v)
	switch unit {
	case countUnit:
		unit, decimals = "", 0
	case "op/s", "files/s", "names/s":
		unit = "/s"
	case "a minute":
		unit = "/min"
	default:
		unit = " " + unit
	}
	number := fmt.Sprintf("%.*f", decimals, v)
	for i := len(number) - 3; i > 0 && decimals == 0; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number + unit
}

func findRow(among []*figures, row string) *figures {
	if i := slices.IndexFunc(among, func(f *figures) bool { return f != nil && f.Row == row }); i >= 0 {
		return among[i]
	}
	return nil
}

// formatCell returns the medians of a place in a row: the rate, or the time, round trips and bytes.
func (s *setup) formatCell(row, place string) string {
	var medians []string
	for _, f := range []*figures{s.rows[row], findRow(s.roundTrips, row), findRow(s.bytes, row)} {
		if text := f.formatMedian(place); text != "" {
			medians = append(medians, text)
		}
	}
	return cmp.Or(strings.Join(medians, " · "), "–")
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
	titles := []string{r.line}
	for _, s := range r.setups {
		titles = append(titles, s.title)
		for _, peer := range s.peers {
			titles = append(titles, peer.title)
			if r.line != "" {
				titles = append(titles, "ratio of times")
			}
		}
	}
	line(titles)
	line(slices.Repeat([]string{"---"}, len(titles)))
	for _, row := range r.rows {
		cells := []string{row}
		for _, s := range r.setups {
			cells = append(cells, s.rows[row].markFaults(s.formatCell(row, s.place), s.place))
			for _, peer := range s.peers {
				if r.line != "" {
					cells = append(cells, s.formatCell(row, peer.place))
				}
				cell := "–"
				if ratio, ok := s.ratioToPeer(row, peer); ok {
					cell = ratio.String()
				}
				cells = append(cells, s.rows[row].markFaults(cell, peer.place))
			}
		}
		line(cells)
	}
	return out.String() + "\n" + strings.Join(r.describeMethods(), "\n\n") + "\n"
}
