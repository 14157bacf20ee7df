package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// cost is what the whole machine has spent since it started: processor seconds, and
// switches between threads. Nothing that belongs to a filesystem can be forgotten, but the
// machine must do nothing else.
type cost struct{ seconds, switches float64 }

// machineCost reads /proc/stat, which counts hundredths of a second.
func machineCost() (c cost, err error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return c, err
	}
	for line := range strings.Lines(string(b)) {
		var counts []float64
		words := strings.Fields(line)
		for _, word := range words[1:] {
			n, err := strconv.ParseFloat(word, 64)
			if err != nil {
				return c, fmt.Errorf("/proc/stat: %w", err)
			}
			counts = append(counts, n)
		}
		switch {
		case words[0] == "cpu" && len(counts) > 6:
			const user, nice, system, irq, softirq = 0, 1, 2, 5, 6
			c.seconds = (counts[user] + counts[nice] + counts[system] + counts[irq] + counts[softirq]) / 100
		case words[0] == "ctxt":
			c.switches = counts[0]
		}
	}
	return c, nil
}

// noteCost says what an amount of a row has cost: each GiB, each run of a program, or each single
// operation.
func (r *run) noteCost(row, unit string, amount float64, before, after cost) {
	each, seconds, per := "µs/"+strings.TrimSuffix(unit, "/s"), 1e6, 1.0
	switch unit {
	case "MiB/s":
		each, seconds, per = "s/GiB", 1, 1024
	case "a minute":
		each, seconds, per = "s/run", 1, 60
	}
	_, thing, _ := strings.Cut(each, "/")
	addFigure(&r.all.Processor, figures{Row: row, Unit: each, Less: true}, r.place.name,
		(after.seconds-before.seconds)*seconds*per/amount)
	addFigure(&r.all.Switches, figures{Row: row, Unit: "/" + thing, Less: true}, r.place.name,
		(after.switches-before.switches)*per/amount)
}
