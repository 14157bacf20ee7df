package main

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"strings"
	"testing"
)

// TestVerdict draws the runs of rows that are as fast as before, a fifth slower, or a quarter
// faster, from a machine that is slower in some rounds and disturbs one run in ten.
func TestVerdict(t *testing.T) {
	const rows = 20000
	rnd := rand.New(rand.NewPCG(1, 2))
	run := func(speed float64) float64 {
		if rnd.IntN(10) == 0 {
			speed *= 0.5 + rnd.Float64()/2
		}
		return speed * math.Exp(0.03*rnd.NormFloat64())
	}
	for _, c := range []struct {
		speed  float64
		want   string
		share  float64 // at least
		slower float64 // at most
	}{{1, "same", 0.99, falseAlarm}, {0.8, "slower", 0.7, 1}, {1.25, "faster", 0.5, 0}} {
		count := map[string]int{}
		for range rows {
			var first, twin, earlier []float64
			for range 5 {
				round := math.Exp(0.2 * rnd.NormFloat64())
				first = append(first, round*run(c.speed))
				twin = append(twin, round*run(c.speed))
				earlier = append(earlier, round*run(1))
			}
			got := judgeRuns(first, twin, earlier, false)
			count[got]++
			for _, runs := range [][]float64{first, twin, earlier} {
				for i := range runs {
					runs[i] = 1 / runs[i]
				}
			}
			if less := judgeRuns(first, twin, earlier, true); less != got {
				t.Fatalf("rates are %s, times %s", got, less)
			}
		}
		if float64(count[c.want]) < c.share*rows || float64(count["slower"]) > c.slower*rows {
			t.Errorf("%v times as fast: %v", c.speed, count)
		}
		t.Logf("%v times as fast: %v", c.speed, count)
	}
}

func TestVerdictNeedsFourRuns(t *testing.T) {
	runs := []float64{1, 1.1, 1.2, 1.3}
	twice := []float64{2, 2.1, 2.2, 2.3}
	if got := judgeRuns(runs[:3], runs[:3], twice[:3], false); got != "" {
		t.Errorf("three runs: %q", got)
	}
	if got := judgeRuns(runs, runs, twice, false); got != "slower" {
		t.Errorf("four runs: %q", got)
	}
	if got := judgeRuns(runs, twice, []float64{5, 5, 5, 5}, false); got != "slower" {
		t.Errorf("slower than both twins by more than they differ: %q", got)
	}
	if got := judgeRuns(runs, twice, []float64{2.4, 2.4, 2.4, 2.4}, false); got != "same" {
		t.Errorf("the twins differ by more: %q", got)
	}
}

// TestChance counts all orders of six and three.
func TestChance(t *testing.T) {
	const n, m = 6, 3
	orders, all := make([]float64, n*m+1), 0.0
	for order := range uint(1 << (n + m)) {
		if bits.OnesCount(order) != n {
			continue
		}
		pairs := 0
		for i := range n + m {
			if order>>i&1 == 1 {
				pairs += i - bits.OnesCount(order&(1<<i-1)) // those of the m that are below
			}
		}
		orders[pairs]++
		all++
	}
	sum := 0.0
	for pairs, count := range orders {
		sum += count
		if got := mannWhitneyP(n, m, pairs); math.Abs(got-sum/all) > 1e-12 {
			t.Errorf("%d pairs: %v, want %v", pairs, got, sum/all)
		}
	}
}

// TestSlowerRows has one row that became slower, and one that did not.
func TestSlowerRows(t *testing.T) {
	places := []place{{"alone", ""}, {"twin/alone", ""}, {"abc/alone", ""}}
	slow, fast := []float64{1, 1.01, 1.02, 1.03}, []float64{2, 2.01, 2.02, 2.03}
	r := results{Rates: []*figures{
		{Row: "create", Runs: map[string][]float64{"alone": slow, "twin/alone": slow, "abc/alone": fast}},
		{Row: "stat", Runs: map[string][]float64{"alone": slow, "twin/alone": slow, "abc/alone": slow}},
	}}
	r.compareVersions(places)
	var text strings.Builder
	if err := r.print(&text, places); err != nil {
		t.Fatal(err)
	}
	if got := r.Versions.Slower; len(got) != 1 || got[0] != "create" || !strings.HasSuffix(text.String(), "at abc: create.\n") {
		t.Errorf("%q, and in words:\n%s", got, &text)
	}
}
