package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// meterPhase runs a phase of several mounts. It notes the machine's costs and the counts, for each
// operation or MiB. The counts come from another process, so they are read outside the costs.
func (r *run) meterPhase(name, unit string, syncs syncCounter, phase func() (amount float64)) error {
	countsBefore, err := r.readCounts(syncs)
	if err != nil {
		return err
	}
	costBefore, err := machineCost()
	if err != nil {
		return err
	}
	amount := phase()
	costAfter, err := machineCost()
	if err != nil {
		return err
	}
	countsAfter, err := r.readCounts(syncs)
	if err != nil || amount == 0 {
		return err
	}
	r.noteCost(name, unit, amount, costBefore, costAfter)
	for count, after := range countsAfter {
		f := figures{Row: name + ": " + count, Unit: "/" + strings.TrimSuffix(unit, "/s"), Less: true}
		addFigure(&r.all.Counts, f, r.place.name, (after-countsBefore[count])/amount)
	}
	return nil
}

// sortCounts puts the counts into the order of their rows, and then of their names.
func (r *results) sortCounts() {
	findPosition := func(count *figures) int {
		row, _, _ := strings.Cut(count.Row, ": ")
		return slices.Index(r.Rates, findRow(r.Rates, row))
	}
	slices.SortFunc(r.Counts, func(a, b *figures) int {
		return cmp.Or(findPosition(a)-findPosition(b), strings.Compare(a.Row, b.Row))
	})
}

// readCounts returns the place's counters and the machine's syncs, by name.
func (r *run) readCounts(syncs syncCounter) (map[string]float64, error) {
	out, err := r.runShell(r.countsCommand)
	if err != nil {
		return nil, fmt.Errorf("read the counts: %w", err)
	}
	counts := map[string]float64{}
	for line := range strings.Lines(string(out)) {
		number, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if counts[name], err = strconv.ParseFloat(number, 64); err != nil {
			return nil, fmt.Errorf("read the counts: %w", err)
		}
	}
	if len(syncs) > 0 {
		counts["syncs"], err = syncs.read()
	}
	return counts, err
}
