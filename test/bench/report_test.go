package main

import (
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// twoRecords has invented figures, in the form in which scripts/bench writes two set-ups. The
// second record has no description of the machine.
const twoRecords = `
{"time": "2026-01-02T03:04:05Z", "commit": "abc1234", "cpus": 2,
 "machine": {"processor": "Chip <9>", "virtual": true, "memory_bytes": 4294967296, "kernel": "6.1", "filesystem": "ext4"},
 "rows": [
  {"row": "write", "unit": "MiB/s", "runs": {"alone": [1000, 1300, 1200]}, "ratios": {
    "gocryptfs": {"median": 4, "least": 3, "most": 5}, "local": {"median": 0.5, "least": 0.5, "most": 0.5},
    "nullfs": {"median": 0.25, "least": 0.25, "most": 0.25}, "twin/alone": {"median": 1, "least": 1, "most": 1}}},
  {"row": "a|b <script>&", "unit": "µs, less is better", "runs": {"alone": [7, 8, 9]}, "ratios": {
    "gocryptfs": {"median": 2, "least": 2, "most": 2}}}]}
{"time": "2026-01-03T00:00:00Z", "commit": "def5678", "cpus": 4, "rows": [
  {"row": "stat", "unit": "op/s", "runs": {"lcfs": [1234567]}, "ratios": {
    "nullfs": {"median": 0.125, "least": 0.125, "most": 0.125}}}]}`

// reportOn writes figures to a file, and returns their table and their chart.
func reportOn(t *testing.T, figures, only string) (table string, chart []byte, err error) {
	t.Helper()
	file, svg := filepath.Join(t.TempDir(), "figures.json"), filepath.Join(t.TempDir(), "chart.svg")
	if err := os.WriteFile(file, []byte(figures), 0o644); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err = writeReport(&out, []string{file}, only, svg)
	chart, _ = os.ReadFile(svg)
	return out.String(), chart, err
}

func TestTable(t *testing.T) {
	for only, want := range map[string]string{
		"": `| | alone | gocryptfs | disk | null | cluster | null |
| --- | --- | --- | --- | --- | --- | --- |
| write | 1,200 MiB/s | 4.00 (3.00–5.00) | 0.50 | 0.25 | – | – |
| a\|b <script>& | 8.00 µs | 2.00 | – | – | – | – |
| stat | – | – | – | – | 1,234,567/s | 0.12 |

alone: Medians of 3 alternating runs at abc1234 on 2026-01-02; 2 cores of Chip <9>, virtual machine, 4.0 GiB of memory, Linux 6.1, data on ext4.

cluster: One run at def5678 on 2026-01-03; 4 cores.
`,
		"^stat": `| | cluster | null |
| --- | --- | --- |
| stat | 1,234,567/s | 0.12 |

One run at def5678 on 2026-01-03; 4 cores.
`,
	} {
		if got, _, err := reportOn(t, twoRecords, only); err != nil || got != want {
			t.Errorf("only %q: %v\n%s\nwant\n%s", only, err, got, want)
		}
	}
}

// TestChart parses the chart, and checks its texts and the side and length of each bar.
func TestChart(t *testing.T) {
	_, chart, err := reportOn(t, twoRecords, "")
	if err != nil {
		t.Fatal(err)
	}
	var svg struct {
		Width float64  `xml:"width,attr"`
		Texts []string `xml:"text"`
		Rects []struct {
			Class string  `xml:"class,attr"`
			X     float64 `xml:"x,attr"`
			Width float64 `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal(chart, &svg); err != nil {
		t.Fatalf("%v in\n%s", err, chart)
	}
	for _, want := range []string{"a|b <script>&", "lcfs, alone", "lcfs, cluster", "vs gocryptfs", "vs disk", "vs null",
		"1,200 MiB/s", "4.00×", "0.50×"} {
		if !slices.Contains(svg.Texts, want) {
			t.Errorf("%q is not among the texts %q", want, svg.Texts)
		}
	}
	var doublings, starts []float64 // of the bars; a column's axis follows its bars
	for _, r := range svg.Rects {
		switch r.Class {
		case "ahead":
			doublings, starts = append(doublings, r.Width/perDoubling), append(starts, r.X)
		case "behind":
			doublings, starts = append(doublings, -r.Width/perDoubling), append(starts, r.X+r.Width)
		case "axis":
			if slices.ContainsFunc(starts, func(x float64) bool { return math.Abs(x-r.X) > 1 }) {
				t.Errorf("bars start at %v, their axis is at %v", starts, r.X)
			}
			starts = nil
		}
		if r.X < 0 || r.X+r.Width > svg.Width+1 {
			t.Errorf("%+v is outside a picture of width %v", r, svg.Width)
		}
	}
	// alone has real peers, so it gets no bar for null
	if want := []float64{2, 1, -1, -3}; !slices.Equal(doublings, want) {
		t.Errorf("the bars show %v doublings, want %v", doublings, want)
	}
}

// TestReportOfLine has a row of one name on loopback and behind a line.
func TestReportOfLine(t *testing.T) {
	const records = twoRecords + `
{"time": "2026-01-04T00:00:00Z", "commit": "def5678", "cpus": 4, "line": "20 ms, 100 Mbit/s",
 "rows": [{"row": "stat", "unit": "s", "runs": {"lcfs": [0.5], "moosefs": [40]},
   "ratios": {"moosefs": {"median": 80, "least": 80, "most": 80}}}],
 "round_trips": [null, {"row": "stat", "unit": "count", "runs": {"lcfs": [7], "moosefs": [2000]}}],
 "bytes": [{"row": "stat", "unit": "MB", "runs": {"lcfs": [0.9], "moosefs": [0.2]}}]}`
	const want = `| 20 ms, 100 Mbit/s | cluster | MooseFS | ratio of times |
| --- | --- | --- | --- |
| stat | 0.50 s · 7 · 0.90 MB | 40.00 s · 2,000 · 0.20 MB | 80.00 |

One run at def5678 on 2026-01-04; 4 cores.
`
	if got, _, err := reportOn(t, records, "line: stat"); err != nil || got != want {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
	_, chart, err := reportOn(t, records, "^stat$")
	for _, text := range []string{"On loopback", "1,234,567/s", "Behind a line of 20 ms, 100 Mbit/s", "2,000", "80.00×"} {
		if !strings.Contains(string(chart), ">"+text+"<") {
			t.Errorf("%v; %q is not in\n%s", err, text, chart)
		}
	}
}

func TestReportRefuses(t *testing.T) {
	for _, c := range []struct{ figures, only, want string }{
		{"", "", "finished scripts/bench --json"},
		{twoRecords[:len(twoRecords)-9], "", "finished scripts/bench --json"},
		{`{"rows": [null, {"row": "a", "runs": {"alone": [], "other": [1]}}]}`, "", "no row"},
		{twoRecords, "nothing", "no row"},
		{twoRecords, "(", "missing closing )"},
	} {
		table, chart, err := reportOn(t, c.figures, c.only)
		if err == nil || !strings.Contains(err.Error(), c.want) || table != "" || chart != nil {
			t.Errorf("%.20q, only %q: %v, want %q and no output", c.figures, c.only, err, c.want)
		}
	}
}

// TestRecord checks that a written record describes this machine, and can be read again.
func TestRecord(t *testing.T) {
	file := filepath.Join(t.TempDir(), "figures.json")
	written := &results{}
	addFigure(&written.Rates, figures{Row: "stat", Unit: "op/s"}, "alone", 5000)
	if err := written.write(file); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := writeReport(&out, []string{file}, "", ""); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| stat | 5,000/s |", " on 20", " GiB of memory, Linux "} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}
