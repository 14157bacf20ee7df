package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// falseAlarm is how often a row whose speed is the same is called slower; as often it is called
// faster.
const falseAlarm = 1.0 / 200

// versions is the comparison of the first place with an earlier version of the same filesystem.
type versions struct {
	Earlier string   `json:"earlier"`
	Slower  []string `json:"slower"` // rows
}

// compareVersions gives each row a verdict: is the filesystem in the first two places slower or
// faster than its earlier version in the third?
func (r *results) compareVersions(places []place) {
	earlier, _, _ := strings.Cut(places[2].name, "/") // COMMIT/alone or COMMIT/lcfs
	r.Versions = &versions{Earlier: earlier, Slower: []string{}}
	for _, f := range r.Rates {
		f.Verdict = judgeRuns(f.Runs[places[0].name], f.Runs[places[1].name], f.Runs[places[2].name], f.Less)
		if f.Verdict == "slower" {
			r.Versions.Slower = append(r.Versions.Slower, f.Row)
		}
	}
}

// judgeRuns compares the runs of a filesystem and of its twin with those of its earlier version. It
// returns nothing if there are too few runs: each place needs four.
//
// The machine may be slower in some rounds than in others, so each run counts as a multiple of its
// round's median. A difference counts if chance seldom puts the runs into such an order (the test
// of Mann and Whitney), and if both twins differ more from the earlier version than from one
// another: all runs of an instance may be a little faster or slower than those of another one.
func judgeRuns(first, twin, earlier []float64, less bool) string {
	var places [3][]float64
	for i := range min(len(first), len(twin), len(earlier)) {
		round := []float64{first[i], twin[i], earlier[i]}
		for k, v := range round {
			places[k] = append(places[k], math.Log(v/median(round)))
		}
	}
	both, earlier := slices.Concat(places[0], places[1]), places[2]
	if mannWhitneyP(len(both), len(earlier), 0) > falseAlarm {
		return ""
	}
	won, lost := 0, 0
	for _, now := range both {
		for _, before := range earlier {
			if now > before {
				won++
			} else if now < before {
				lost++
			}
		}
	}
	a, b, c := median(places[0]), median(places[1]), median(places[2])
	if math.Min(math.Abs(a-c), math.Abs(b-c)) <= math.Abs(a-b) {
		return "same"
	}
	if less {
		won, lost = lost, won
	}
	pairs := len(both) * len(earlier)
	switch {
	case mannWhitneyP(len(both), len(earlier), pairs-lost) <= falseAlarm:
		return "slower"
	case mannWhitneyP(len(both), len(earlier), pairs-won) <= falseAlarm:
		return "faster"
	}
	return "same"
}

// mannWhitneyP returns the share of all orders of n and m different values in which the n are the
// greater ones in no more than that many of the n·m pairs.
func mannWhitneyP(n, m, pairs int) float64 {
	orders := make([]float64, pairs+1) // by the number of pairs: the coefficients of a Gaussian binomial
	orders[0] = 1
	all := 1.0
	for i := 1; i <= n; i++ {
		for k := pairs; k >= m+i; k-- {
			orders[k] -= orders[k-m-i]
		}
		for k := i; k <= pairs; k++ {
			orders[k] += orders[k-i]
		}
		all *= float64(m+i) / float64(i)
	}
	sum := 0.0
	for _, count := range orders {
		sum += count
	}
	return sum / all
}

func hasVerdict(rows []*figures) bool {
	return slices.ContainsFunc(rows, func(f *figures) bool { return f.Verdict != "" })
}

func (v *versions) print(to io.Writer, rows []*figures) error {
	text := "No row is slower than at " + v.Earlier + "."
	switch {
	case !hasVerdict(rows):
		text = "No verdict on " + v.Earlier + ": that takes --runs 4 or more."
	case len(v.Slower) > 0:
		text = "Slower than at " + v.Earlier + ": " + strings.Join(v.Slower, "; ") + "."
	}
	_, err := fmt.Fprintf(to, "%s\n", text)
	return err
}
