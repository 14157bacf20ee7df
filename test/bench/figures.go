package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"lcfs/test/bench/sharing"
)

// figures has the measurements of one row: for each place, the value of each run.
type figures struct {
	Row  string               `json:"row"`
	Unit string               `json:"unit"`
	Less bool                 `json:"less_is_better,omitempty"`
	Runs map[string][]float64 `json:"runs"`
	// how many times as good the first place is as each other place
	Ratios map[string]ratio `json:"ratios"`
	// slower, faster or same as the earlier version, if one is measured, too
	Verdict string `json:"verdict,omitempty"`
	// for each place, the checked answers of all runs, if the row has several mounts
	Answers map[string]sharing.Answers `json:"answers,omitempty"`
}

// ratio has the ratio of the medians, and the least and the greatest ratio of single runs.
type ratio struct {
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

func (r ratio) String() string {
	if r.Least == r.Most {
		return fmt.Sprintf("%.2f", r.Median)
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", r.Median, r.Least, r.Most)
}

// computeRatios fills the ratios of the first place to the other places. A zero value gives no
// ratio: a short row may take no processor time that the kernel counts.
func (f *figures) computeRatios(places []place) {
	f.Ratios = map[string]ratio{}
	for _, p := range places[1:] {
		a, b := f.Runs[places[0].name], f.Runs[p.name]
		if len(a) == 0 || len(b) == 0 || slices.Contains(a, 0) || slices.Contains(b, 0) {
			continue
		}
		if f.Less {
			a, b = b, a
		}
		var each []float64
		for i := range min(len(a), len(b)) {
			each = append(each, a[i]/b[i])
		}
		f.Ratios[p.name] = ratio{Median: median(a) / median(b), Least: slices.Min(each), Most: slices.Max(each)}
	}
}

// results are all figures, in the order in which the rows were first run.
type results struct {
	Rates     []*figures `json:"rows"`
	Processor []*figures `json:"processor_time,omitempty"`
	Switches  []*figures `json:"switches,omitempty"`
	Counts    []*figures `json:"counts,omitempty"` // of rows with several mounts
	Versions  *versions  `json:"versions,omitempty"`

	// Behind a line, Rates has times, and these replace Processor and Switches.
	Line       string     `json:"line,omitempty"`
	RoundTrips []*figures `json:"round_trips,omitempty"`
	Bytes      []*figures `json:"bytes,omitempty"`
}

// countUnit is the unit of figures that need no decimals.
const countUnit = "count"

// addFigure adds a figure of one run.
func addFigure(to *[]*figures, f figures, place string, value float64) {
	i := slices.IndexFunc(*to, func(known *figures) bool { return known.Row == f.Row })
	if i < 0 {
		i = len(*to)
		f.Runs = map[string][]float64{}
		*to = append(*to, &f)
	}
	(*to)[i].Runs[place] = append((*to)[i].Runs[place], value)
}

func (r *results) computeRatios(places []place) {
	for _, f := range slices.Concat(r.Rates, r.Processor, r.Switches, r.Counts, r.RoundTrips, r.Bytes) {
		f.computeRatios(places)
	}
}

func (r *results) print(to io.Writer, places []place) error {
	for _, table := range []struct {
		title string
		rows  []*figures
	}{
		{"row", r.Rates},
		{"processor time of the whole machine", r.Processor},
		{"switches between threads", r.Switches},
		{"requests to the leader, and syncs of the whole machine", r.Counts},
		{"sequential round trips", r.RoundTrips},
		{"bytes in the busier direction", r.Bytes},
	} {
		if len(table.rows) == 0 {
			continue
		}
		w := tabwriter.NewWriter(to, 0, 0, 3, ' ', tabwriter.AlignRight)
		fmt.Fprint(w, table.title, "\tunit\t")
		for _, p := range places {
			fmt.Fprintf(w, "%s\t", p.name)
		}
		for _, p := range places[1:] {
			fmt.Fprintf(w, "vs %s\t", p.name)
		}
		if hasVerdict(table.rows) {
			fmt.Fprint(w, "verdict\t")
		}
		fmt.Fprintln(w)
		for _, f := range table.rows {
			f.print(w, places)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		fmt.Fprintln(to)
	}
	_, err := fmt.Fprintf(to, "vs: how many times as good %s is. Above 1 it is ahead, in every row: where less is better, the ratio is turned round.\n",
		places[0].name)
	if err == nil {
		err = r.printFaults(to, places)
	}
	if err == nil && r.Versions != nil {
		err = r.Versions.print(to, r.Rates)
	}
	return err
}

func (f *figures) print(w io.Writer, places []place) {
	fmt.Fprintf(w, "%s\t%s\t", f.Row, f.Unit)
	for _, p := range places {
		if runs := f.Runs[p.name]; len(runs) > 0 && f.Unit == countUnit {
			fmt.Fprintf(w, "%.0f", median(runs))
		} else if len(runs) > 0 {
			fmt.Fprint(w, f.markFaults(fmt.Sprintf("%.*f", significantDecimals(median(runs)), median(runs)), p.name))
		}
		fmt.Fprint(w, "\t")
	}
	for _, p := range places[1:] {
		if r, ok := f.Ratios[p.name]; ok {
			fmt.Fprint(w, r)
		}
		fmt.Fprint(w, "\t")
	}
	if f.Verdict != "" {
		fmt.Fprint(w, f.Verdict, "\t")
	}
	fmt.Fprintln(w)
}

// significantDecimals returns how many digits after the point are significant.
func significantDecimals(v float64) int {
	if v < 100 {
		return 2
	}
	return 0
}

func median(v []float64) float64 {
	v = slices.SortedFunc(slices.Values(v), cmp.Compare)
	if len(v)%2 == 0 {
		return (v[len(v)/2-1] + v[len(v)/2]) / 2
	}
	return v[len(v)/2]
}
