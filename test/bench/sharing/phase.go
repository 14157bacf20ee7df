package sharing

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// phase is a timed part of a row.
type phase struct {
	verb       string // follows the row's name
	counted    []task // their operations give the rate
	background []task // they run until the counted tasks have ended

	bytes      int  // of each operation, for a rate in MiB/s; 0 = a rate of operations
	isReadOnly bool // the counted tasks need no sync
	// The tasks have the same amount of work, so the phase has no fairness and no longest
	// operation.
	hasFixedWork bool
}

// outcome is the result of a phase.
type outcome struct {
	rate                *Figure // it has the answers of all tasks
	counted, background []*worker
}

// measurePhase runs a phase, and adds its figures.
func (r *run) measurePhase(p phase) outcome {
	o := outcome{rate: &Figure{Unit: "op/s", InMean: !r.row.isOutsideMean}}
	o.rate.Name = strings.TrimSpace(r.row.Name + " " + p.verb)
	if r.err != nil {
		return o
	}
	perOperation := 1.0
	if p.bytes > 0 {
		o.rate.Unit, perOperation = "MiB/s", float64(p.bytes)/mib
	}
	r.must(r.Meter(o.rate.Name, o.rate.Unit, func() float64 {
		o.counted, o.background = r.runTasks(p)
		return float64(sumOperations(o.counted)) * perOperation
	}))
	if r.err != nil {
		return o
	}
	o.rate.Value = computeRate(o.counted) * perOperation
	for _, w := range slices.Concat(o.counted, o.background) {
		o.rate.Answers.Add(w.answers)
	}
	r.figures = append(r.figures, o.rate)
	if !p.hasFixedWork {
		r.addWaits(o)
	}
	return o
}

// runTasks runs all tasks of a phase at once. The time of a counted task includes an fsync of the
// volume's top, at which lcfs commits all changes of the mount. A syncfs would not reach FUSE.
func (r *run) runTasks(p phase) (counted, background []*worker) {
	start := time.Now()
	untilDeadline, cancel := context.WithTimeout(context.Background(), r.Duration)
	defer cancel()
	untilCountedEnd, stop := context.WithCancel(context.Background())
	var countedTasks, backgroundTasks sync.WaitGroup
	for _, t := range p.background {
		w := &worker{run: r, mount: t.mount, ctx: untilCountedEnd, limit: math.MaxInt}
		background = append(background, w)
		backgroundTasks.Go(func() {
			t.work(w)
			w.took = time.Since(start)
		})
	}
	for _, t := range p.counted {
		w := &worker{run: r, mount: t.mount, ctx: untilDeadline, limit: cmp.Or(r.MaxOperations, math.MaxInt)}
		counted = append(counted, w)
		countedTasks.Go(func() {
			t.work(w)
			if !p.isReadOnly {
				w.answers.check(syncPath(r.Mounts[w.mount]))
			}
			w.took = time.Since(start)
		})
	}
	countedTasks.Wait()
	stop()
	backgroundTasks.Wait()
	return counted, background
}

// addWaits adds the longest operation of a phase, and its fairness: the slowest mount's share of
// the mean.
func (r *run) addWaits(o outcome) {
	longest, fewest := time.Duration(0), math.MaxInt
	for _, w := range o.counted {
		longest, fewest = max(longest, w.longest), min(fewest, w.done)
	}
	r.addTime(o.rate.Name+": longest", longest)
	if len(o.counted) > 1 {
		share := float64(fewest*len(o.counted)) / float64(max(sumOperations(o.counted), 1))
		r.figures = append(r.figures, &Figure{Name: o.rate.Name + ": fairness", Unit: "%", Value: 100 * share})
	}
}

func (r *run) addTime(name string, d time.Duration) {
	r.figures = append(r.figures, &Figure{Name: name, Unit: "ms, less is better", Value: 1000 * d.Seconds(), Less: true})
}

// addBackgroundRate adds the rate of a phase's background tasks.
func (r *run) addBackgroundRate(verb string, o outcome) {
	if r.err == nil {
		r.figures = append(r.figures, &Figure{Name: r.row.Name + " " + verb, Unit: "op/s",
			Value: computeRate(o.background), InMean: o.rate.InMean})
	}
}

func sumOperations(team []*worker) (sum int) {
	for _, w := range team {
		sum += w.done
	}
	return sum
}

// computeRate returns the operations in a second, until the end of the last worker.
func computeRate(team []*worker) float64 {
	var took time.Duration
	for _, w := range team {
		took = max(took, w.took)
	}
	return float64(sumOperations(team)) / took.Seconds()
}
