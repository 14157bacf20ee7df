package main

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"lcfs/test/bench/sharing"
)

// peerCacheTime outlasts the second for which MooseFS and GlusterFS cache names and attributes.
const peerCacheTime = 1500 * time.Millisecond

// measureSharing measures the rows of test/bench/sharing. The dir of a place has its mounts, as
// 0/mnt, 1/mnt and so on. A row that fails does not cost the figures of the other rows.
func (c config) measureSharing(places []place) (failed error) {
	rows, err := c.chooseSharingRows()
	if err != nil || len(places) == 0 {
		return err
	}
	// A goroutine in a system call must not keep another mount's goroutine from running.
	runtime.GOMAXPROCS(max(runtime.NumCPU(), 2*sharing.Mounts))
	syncs, err := openSyncCounter()
	if err != nil {
		fmt.Fprintf(os.Stderr, "bench: no counts of syncs: %v\n", err)
	}
	defer syncs.close()

	all := &results{}
	for n := range c.runs {
		rates := map[string][]float64{} // by place
		for _, row := range rows {
			for _, i := range rand.Perm(len(places)) {
				r := &run{place: places[i], config: c, all: all}
				showProgress("\r%-20s run %d of %d %-16s", row.Name, n+1, c.runs, r.place.name)
				inMean, err := r.measureSharingRow(row, syncs)
				if err != nil {
					failed = errors.Join(failed, fmt.Errorf("%s in %s: %w", row.Name, r.place.name, err))
				}
				rates[r.place.name] = append(rates[r.place.name], inMean...)
			}
		}
		all.addMeans(rates)
	}
	showProgress("\r\033[K")
	all.sortCounts()
	return errors.Join(failed, c.publishResults(all, places), all.checkAnswers(places[0].name))
}

func (c config) chooseSharingRows() (rows []sharing.Row, err error) {
	if c.seconds <= 0 {
		return nil, fmt.Errorf("--seconds %v measures nothing; give a time above 0", c.seconds)
	}
	var names []string
	for _, row := range sharing.Rows {
		names = append(names, row.Name)
		if c.rows.MatchString(row.Name) {
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("--rows: no row matches %q; choose among these:\n%s", c.rows, strings.Join(names, "\n"))
	}
	return rows, nil
}

// measureSharingRow runs a row once, notes its figures, and returns the rates for the mean.
func (r *run) measureSharingRow(row sharing.Row, syncs syncCounter) (inMean []float64, err error) {
	load := sharing.Config{
		Duration:  time.Duration(r.seconds * float64(time.Second)),
		CacheTime: peerCacheTime,
		Meter: func(name, unit string, phase func() float64) error {
			return r.meterPhase(name, unit, syncs, phase)
		},
	}
	for i := range load.Mounts {
		load.Mounts[i] = filepath.Join(r.place.dir, fmt.Sprint(i), "mnt")
	}
	measured, err := row.Measure(load)
	for _, f := range measured {
		addFigure(&r.all.Rates, figures{Row: f.Name, Unit: f.Unit, Less: f.Less}, r.place.name, f.Value)
		findRow(r.all.Rates, f.Name).addAnswers(r.place.name, f.Answers)
		if f.InMean {
			inMean = append(inMean, f.Value)
		}
	}
	return inMean, err
}

// addMeans adds the geometric mean of each place's rates in one run. The name has their number, so
// a place that lacks a rate is not compared with the other places.
func (r *results) addMeans(ratesByPlace map[string][]float64) {
	for name, rates := range ratesByPlace {
		if len(rates) < 2 {
			continue
		}
		sum := 0.0
		for _, rate := range rates {
			sum += math.Log(rate)
		}
		mean := figures{Row: fmt.Sprintf("geometric mean of %d rates", len(rates)), Unit: "op/s"}
		addFigure(&r.Rates, mean, name, math.Exp(sum/float64(len(rates))))
	}
}
