package main

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/bench/sharing"
)

// TestFaultsInTables has a peer with a stale answer in one of three runs, which a median would
// hide.
func TestFaultsInTables(t *testing.T) {
	places := []place{{"lcfs", ""}, {"moosefs", ""}}
	all := &results{}
	for _, peer := range []sharing.Answers{{Checked: 7}, {Checked: 7, Stale: 1, Example: "an old size"}, {Checked: 7}} {
		addFigure(&all.Rates, figures{Row: "coherent", Unit: "op/s"}, "lcfs", 200)
		addFigure(&all.Rates, figures{Row: "coherent", Unit: "op/s"}, "moosefs", 100)
		all.Rates[0].addAnswers("lcfs", sharing.Answers{Checked: 14})
		all.Rates[0].addAnswers("moosefs", peer)
	}
	all.computeRatios(places)
	file := filepath.Join(t.TempDir(), "figures.json")
	var out strings.Builder
	if err := errors.Join(all.print(&out, places), all.write(file), writeReport(&out, []string{file}, "", "")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"100 [1 stale of 21]", "moosefs, coherent: an old size",
		"| coherent | 200/s | 2.00 [1 stale of 21] |"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
	if all.checkAnswers("lcfs") != nil || all.checkAnswers("moosefs") == nil {
		t.Error("only moosefs must fail the check")
	}
}

// TestCounts has a counter that grows by 30 in a phase of 10 operations.
func TestCounts(t *testing.T) {
	r := &run{place: place{name: "lcfs"}, config: config{countsCommand: "echo 100 read requests"}, all: &results{}}
	err := r.meterPhase("queue", "op/s", nil, func() float64 {
		r.countsCommand = "echo 130 read requests"
		return 10
	})
	if got := findRow(r.all.Counts, "queue: read requests").formatMedian("lcfs"); err != nil || got != "3.00 /op" {
		t.Errorf("%q, %v; want 3 for each operation", got, err)
	}
}
